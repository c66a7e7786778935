package conform

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/tikvx/tikvx/ports"
)

// Played is the result of running a script on a target.
type Played struct {
	// Commands is the number of commands that ran.
	Commands int
	// Wrong describes unexpected responses and errors in the script.
	Wrong []string
}

// Play runs the script on a target.
func (s *Script) Play(target *Target) Played {
	p := player{script: s, target: target, pending: map[string]*pending{}}
	defer p.closeFeed()
	for i := range s.steps {
		p.step(&s.steps[i])
	}
	if len(p.pending) > 0 {
		p.failf(&s.steps[len(s.steps)-1], "%d commands were not awaited", len(p.pending))
	}
	return p.played
}

// player runs one script.
type player struct {
	script  *Script
	target  *Target
	pending map[string]*pending
	played  Played
	// fields holds the formatted fields of the last reply.
	fields string
	// feed is nil before the first registration. named lists the timestamps that the script has named.
	feed  *scriptFeed
	named []namedTimestamp
}

func (p *player) closeFeed() {
	if p.feed != nil {
		p.feed.Cancel()
	}
}

func (p *player) failf(s *step, format string, args ...any) {
	what := fmt.Sprintf(format, args...)
	p.played.Wrong = append(p.played.Wrong,
		fmt.Sprintf("%s:%d: %s on %s: %s", p.script.path, s.line, s.command, p.target.Name, what))
}

func (p *player) step(s *step) {
	answer, err := p.execute(s)
	if err != nil {
		p.failf(s, "%v", err)
		return
	}
	p.played.Commands++
	if answer != s.expected {
		p.failf(s, "answer\n%sexpected\n%s", answer, s.expected)
	}
	if !strings.Contains(s.fields, "KeyHash=") {
		p.fields = hashes.ReplaceAllString(p.fields, "")
	}
	if s.fields != "" && p.fields != s.fields {
		p.failf(s, "reply\n%s\nexpected\n%s\n", p.fields, s.fields)
	}
}

// execute runs one command and returns the response in script syntax.
func (p *player) execute(s *step) (string, error) {
	p.fields = ""
	a := args{list: s.args, input: s.input, prefix: "conform/" + p.script.Name + "/", named: p.timestamp}
	if p.target.Keyspace {
		a.prefix = defaultKeyspace + a.prefix
	}
	if s.command == "await" {
		return p.await(&a)
	}
	if run := p.feedCommand(s.command); run != nil {
		return run(&a)
	}
	build, ok := lookupCommand(s.command)
	if !ok {
		return "", fmt.Errorf("no such command")
	}
	first, req := build(&a)
	how := a.sendOptions()
	if a.err != nil {
		return "", a.err
	}
	sent := p.target.send(first, how, req)
	if name := a.text("as"); name != "" {
		p.pending[name] = sent
		p.target.sleep(arrivalDelay)
		return "sent\n", nil
	}
	return p.format(sent, &a), nil
}

func (p *player) await(a *args) (string, error) {
	if len(a.list) == 0 || p.pending[a.list[0].Key] == nil {
		return "", fmt.Errorf("nothing to await")
	}
	name := a.list[0].Key
	sent := p.pending[name]
	delete(p.pending, name)
	return p.format(sent, a), nil
}

func (p *player) format(sent *pending, a *args) string {
	reply, err := sent.receive()
	if err != nil {
		return err.Error() + "\n"
	}
	if scan, ok := reply.(*ports.ScanLockReply); ok {
		// Some stores scan the whole region, which also holds the locks of other scripts.
		scan.Locks = slices.DeleteFunc(scan.Locks, func(l ports.Lock) bool {
			return !strings.HasPrefix(string(l.Key), a.prefix)
		})
	}
	if r, ok := reply.(*ports.LockWaitInfoReply); ok {
		// The order of the waits is unspecified.
		slices.SortFunc(r.Waits, func(a, b ports.WaitFor) int {
			return cmp.Or(cmp.Compare(a.Txn, b.Txn), cmp.Compare(a.WaitForTxn, b.WaitForTxn))
		})
	}
	p.fields = shortenPadding(strings.ReplaceAll(formatFields(reply), a.prefix, ""))
	return shortenPadding(strings.ReplaceAll(format(reply), a.prefix, ""))
}

// shortenPadding abbreviates padded keys.
func shortenPadding(text string) string { return padding.ReplaceAllString(text, "zz…") }

var (
	padding = regexp.MustCompile("z{30,}")
	// hashes matches key hashes. Recordings that were made with different keys omit the hashes.
	hashes = regexp.MustCompile(` (Deadlock)?KeyHash=\d+`)
)
