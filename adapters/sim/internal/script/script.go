package script

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/tikvx/tikvx/adapters/sim/internal/choose"
	"github.com/tikvx/tikvx/adapters/sim/internal/kernel"
	"github.com/tikvx/tikvx/adapters/sim/internal/message"
	"github.com/tikvx/tikvx/internal/textfile"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/ports/enum"
)

// Action is the fault that a script rule injects.
type Action uint8

// The actions.
const (
	LoseRequest Action = iota
	LoseReply
	Busy
	Crash
	Hang
	Transfer
	Merge
	MovePeer
	Isolate
	Destroy
	Delay
	Pause
	StepClock
	numActions
)

// String returns the word for the action in a script.
func (a Action) String() string {
	names := actionNames
	return enum.Name(a, "Action", names[:])
}

var actionNames = [numActions]string{
	"lose-request", "lose-reply", "busy", "crash", "hang", "transfer", "merge", "move-peer", "isolate",
	"destroy", "delay", "pause", "step-clock",
}

var actionFaults = [numActions]choose.Fault{
	choose.FaultRequestLost, choose.FaultReplyLost, choose.FaultBusy, choose.FaultCrash, choose.FaultHang,
	choose.FaultTransfer, choose.FaultMerge, choose.FaultMovePeer, choose.FaultPartition, choose.FaultDestroyPeer,
	choose.FaultSlow, choose.FaultFreeze, choose.FaultOracleGap,
}

// rule is one line of a script.
type rule struct {
	action  Action
	verb    ports.Verb
	store   ports.StoreID
	client  string
	primary bool
	// key is nil if the rule has no such condition.
	key []byte
	// duration is the argument of the actions Delay, Pause and StepClock.
	duration time.Duration
	// The action applies to times consecutive matching requests, starting with the nth.
	nth, times int
	matched    int
	// line and text are the rule's line number and source text.
	line int
	text string
}

// maxDuration is the longest delay, pause or step of the clock.
const maxDuration = 24 * time.Hour

// ErrScript is returned for an invalid script.
var ErrScript = errors.New("sim: script")

// Rules holds the script rules of a cluster.
type Rules struct {
	kernel *kernel.Kernel
	// active holds the rules in effect. ended holds the rules that [Rules.End] has deactivated.
	active, ended []rule
}

// New returns an empty set of rules.
func New(k *kernel.Kernel) *Rules { return &Rules{kernel: k} }

// Add parses text, which has one rule per line, and activates the rules. If a line is invalid, it activates none. The
// text may be a file as an editor has saved it: in UTF-8 or UTF-16, with a byte-order mark and any line ending.
func (l *Rules) Add(text string) error {
	if decoded, err := textfile.Decode([]byte(text)); err == nil { // otherwise a comment may be in another code page
		text = string(decoded)
	}
	text = strings.NewReplacer("\r\n", "\n", "\r", "\n", "\uFEFF", "").Replace(text)
	var rules []rule
	for i, line := range strings.Split(text, "\n") {
		words := splitWords(line)
		if len(words) == 0 || strings.HasPrefix(words[0], "#") {
			continue
		}
		r, err := parseRule(words)
		if err != nil {
			return fmt.Errorf("%w: line %d: %w", ErrScript, i+1, err)
		}
		r.line, r.text = i+1, strings.Join(words, " ")
		rules = append(rules, r)
	}
	l.active = append(l.active, rules...)
	return nil
}

// End deactivates all rules.
func (l *Rules) End() { l.ended, l.active = append(l.ended, l.active...), nil }

// Empty reports whether there are no active rules.
func (l *Rules) Empty() bool { return len(l.active) == 0 }

func parseRule(words []string) (rule, error) {
	actions := actionNames
	action := slices.Index(actions[:], words[0])
	if action < 0 {
		return rule{}, fmt.Errorf("unknown action %q; the actions are %s", words[0], strings.Join(actions[:], ", "))
	}
	r := rule{action: Action(action), nth: 1, times: 1}
	seen := map[string]bool{}
	for _, word := range words[1:] {
		name, value, _ := strings.Cut(word, "=")
		if seen[name] {
			return r, fmt.Errorf("the condition %q is given twice; write a line for each", name)
		}
		seen[name] = true
		if err := r.setCondition(name, value); err != nil {
			return r, err
		}
	}
	switch {
	case r.duration != 0:
	case r.action == Delay:
		return r, errors.New("delay needs a duration, as in by=500ms")
	case r.action == Pause:
		return r, errors.New("pause needs a duration, as in for=10s")
	case r.action == StepClock:
		return r, errors.New("step-clock needs a duration, as in by=5s or by=-5s")
	}
	return r, nil
}

// setDuration parses value as the duration of the rule. name is the name of the argument: "by" or "for".
func (r *rule) setDuration(name, value string) error {
	d, err := time.ParseDuration(value)
	switch {
	case name == "for" && r.action != Pause:
		return fmt.Errorf("for= applies only to pause, not to %s", r.action)
	case name == "by" && r.action != Delay && r.action != StepClock:
		return fmt.Errorf("by= applies only to delay and step-clock, not to %s", r.action)
	case r.action == StepClock:
		if err != nil || d.Abs() < time.Millisecond || d.Abs() > maxDuration {
			return fmt.Errorf("by must be a duration of 1ms to 24h, forward or back, such as 5s or -5s, not %q", value)
		}
	case err != nil || d <= 0 || d > maxDuration:
		return fmt.Errorf("%s must be a positive duration of at most 24h, such as 500ms, not %q", name, value)
	}
	r.duration = d
	return nil
}

func (r *rule) setCondition(name, value string) error {
	number, err := strconv.Atoi(value)
	switch name {
	case "verb":
		names := verbNames()
		if r.verb = ports.Verb(slices.Index(names, value) + 1); r.verb == ports.VerbNone {
			slices.Sort(names)
			return fmt.Errorf("unknown verb %q; the verbs are %s", value, strings.Join(names, ", "))
		}
		return nil
	case "client":
		r.client = value
		return nil
	case "key":
		r.key, err = parseKey(value)
		return err
	case "by", "for":
		return r.setDuration(name, value)
	case "primary":
		if on, err := strconv.ParseBool(value); err == nil && !on {
			return errors.New("primary cannot be negated; omit it to match every request")
		}
		r.primary = true
		return nil
	case "store":
		r.store = ports.StoreID(number)
	case "nth":
		r.nth = number
	case "times":
		r.times = number
	default:
		return fmt.Errorf("unknown condition %q; the conditions are verb, store, client, primary, nth, times, key",
			name)
	}
	if err != nil || number < 1 {
		return fmt.Errorf("%s must be a positive number, not %q", name, value)
	}
	return nil
}

// verbNames returns the names of the command types in the order of their values, which begin at 1.
func verbNames() []string {
	var names []string
	for v := ports.VerbNone + 1; int(v) < ports.Verbs; v++ {
		names = append(names, v.Command().Name)
	}
	return names
}

// Request is a request that a client sends to a store.
type Request struct {
	Client string
	To     ports.StoreID
	API    ports.APIVersion
	Body   ports.Request
}

// Apply reports whether a rule applies action a to a request now, and returns the action's duration. It counts the
// request towards the matching rules.
func (l *Rules) Apply(a Action, req Request) (d time.Duration, applies bool) {
	for i := range l.active {
		if r := &l.active[i]; r.action == a && r.matches(&req) {
			r.matched++
			if r.matched >= r.nth && r.matched < r.nth+r.times {
				switch a {
				case LoseRequest, LoseReply, Busy, Delay:
					l.kernel.Count(actionFaults[a])
				default: // counted by the code that carries out the action
				}
				return r.duration, true
			}
		}
	}
	return 0, false
}

func (r *rule) matches(req *Request) bool {
	return (r.verb == ports.VerbNone || r.verb == req.Body.Verb()) && (r.store == 0 || r.store == req.To) &&
		(r.client == "" || r.client == req.Client) && (!r.primary || targetsPrimary(req.Body)) &&
		(r.key == nil || touchesKey(req.API, req.Body, r.key))
}

// targetsPrimary reports whether a request operates on a transaction's primary key.
func targetsPrimary(req ports.Request) bool {
	switch q := req.(type) {
	case *ports.PrewriteRequest:
		for i := range q.Mutations {
			if string(q.Mutations[i].Key) == string(q.Primary) {
				return true
			}
		}
	case *ports.CommitRequest:
		return message.Decides(q)
	case *ports.CheckTxnStatusRequest, *ports.TxnHeartBeatRequest:
		return true
	}
	return false
}
