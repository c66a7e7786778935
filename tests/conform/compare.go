package conform

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// Opening creates a target for one command sequence. It also returns a function that closes the target.
type Opening func() (*Target, func(), error)

// Comparison runs random commands on a simulated cluster and on another target. If the simulator reports that a command
// would crash a real store, that command and all later ones are not sent to the other target.
type Comparison struct {
	Simulated, Other Opening
	played           int
}

// Difference is a command sequence whose last command gets different responses from the two targets.
type Difference struct {
	Commands         []string
	Simulated, Other string
}

// String formats the commands as a script, with both responses.
func (d *Difference) String() string {
	return fmt.Sprintf("%s\n----\nthe simulator: %sthe other one: %s", strings.Join(d.Commands, "\n----\n\n"), d.Simulated,
		d.Other)
}

// Failed reports whether the other store did not respond, which usually means that it crashed.
func (d *Difference) Failed() bool { return strings.HasPrefix(d.Other, "failed: ") }

// Play runs the sequence generated from seed. It returns nil if both targets respond alike. Otherwise Play shrinks the
// sequence until no command can be removed. A sequence is not shrunk if the other store stopped responding.
func (c *Comparison) Play(g Generator, seed uint64) (*Difference, error) {
	found, err := c.Differ(g.sequence(seed))
	for left := -1; found != nil && !found.Failed() && len(found.Commands) != left; {
		left = len(found.Commands)
		for i := left - 2; i >= 0; i-- {
			less, err := c.Differ(slices.Delete(slices.Clone(found.Commands), i, i+1))
			if err != nil || less != nil && less.Failed() {
				return found, err
			}
			if less != nil {
				found, i = less, min(i, len(less.Commands)-1)
			}
		}
	}
	return found, err
}

// Differ runs commands given in script syntax. It returns the commands up to the first difference, or nil if there is
// none.
func (c *Comparison) Differ(commands []string) (*Difference, error) {
	c.played++
	name := fmt.Sprintf("random/%d", c.played)
	script, err := parse(name, name, strings.Join(commands, "\n----\n\n")+"\n----\n")
	if err != nil {
		return nil, err
	}
	simulated, err := script.responses(c.Simulated)
	if err != nil {
		return nil, err
	}
	if last := len(simulated) - 1; last >= 0 && simulated[last] == crashesStore {
		simulated = simulated[:last]
	}
	script.steps = script.steps[:len(simulated)]
	other, err := script.responses(c.Other)
	if err != nil {
		return nil, err
	}
	for i := range other {
		if maskVolatile(simulated[i]) != maskVolatile(other[i]) {
			return &Difference{Commands: commands[:i+1], Simulated: simulated[i], Other: other[i]}, nil
		}
	}
	return nil, nil
}

// crashesStore stands for the response to a command that would crash a real store.
const crashesStore = "ends a store\n"

// responses runs the script and returns each response with all its fields. It stops at a command that would crash a
// real store.
func (s *Script) responses(open Opening) ([]string, error) {
	target, end, err := open()
	if err != nil {
		return nil, err
	}
	defer end()
	p := player{script: s, target: target, pending: map[string]*pending{}}
	var list []string
	for i := range s.steps {
		answer, err := p.execute(&s.steps[i])
		if err != nil {
			answer = err.Error() + "\n"
		}
		if target.wouldCrash {
			return append(list, crashesStore), nil
		}
		list = append(list, answer+p.fields+"\n")
	}
	return list, nil
}

// volatileFields matches the parts of responses that may differ between targets. The map key gives the reason.
var volatileFields = map[string]*regexp.Regexp{
	"the age of a lock depends on the clock":  regexp.MustCompile(` ?DurationToLastUpdate=\d+`),
	"a second of a raw key's life has passed": regexp.MustCompile(`(?P<rest>(?:ttl|TTL)=\d)\d{3}\b`),
}

func maskVolatile(answer string) string {
	for _, part := range volatileFields {
		answer = part.ReplaceAllString(answer, "${rest}")
	}
	return answer
}
