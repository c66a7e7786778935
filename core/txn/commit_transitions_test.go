package txn

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/core/buffer"
	"github.com/tikvx/tikvx/core/serial"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/support/coretest"
	"github.com/tikvx/tikvx/tests/support/smtest"
)

// visits counts the events that each machine has received in each state.
type visits map[string]int

func (v visits) Visit(machine, state string, kind ports.EventKind) {
	v[machine+" "+state+" "+string(rune('a'+kind))]++
}

func (v visits) seen(machine, state string, kind ports.EventKind) bool {
	return v[machine+" "+state+" "+string(rune('a'+kind))] > 0
}

// After each line of each script, this test feeds every kind of event to every address of a copy of the machine, and
// then fails all remaining effects. The machine must finish and unblock its caller exactly once, and must not report as
// aborted a commit that may have been submitted.
func TestCommitSurvivesAnyEvent(t *testing.T) {
	seen, known := visits{}, map[uint64]bool{}
	for _, script := range append(readCommitScripts(t), validatingScript(t)) {
		params := params(script.view)
		params.Fast, params.Causal, params.Locks.Claims = script.fast, script.causal, script.assertions
		params.Check, params.Reads = script.check, script.reads
		p := newCommitRunner(params)
		p.Env.Visitor = seen
		for _, line := range script.lines {
			p.Play(line)
			before := coretest.Fingerprint(p.c)
			if known[before] {
				continue // scripts share their first steps
			}
			known[before] = true
			feedEveryEvent(t, p)
			require.Equal(t, before, coretest.Fingerprint(p.c), "the copies shared memory")
		}
	}
	for kind := range ports.EventKinds {
		for _, state := range commitStates {
			require.True(t, seen.seen("txn.Commit", state, ports.EventKind(kind)), "%s, event %d", state, kind)
		}
		for machine, states := range map[string][]string{
			"txn.prewrite": {"working"}, "txn.primary": {"calling"}, "txn.sweep": {"leading", "working"},
			"txn.heartbeat": {"resting", "beating", "stopped"},
		} {
			for _, state := range states {
				if ports.EventKind(kind) == ports.EventCancel {
					continue // Commit does not forward a cancel to its child machines
				}
				require.True(t, seen.seen(machine, state, ports.EventKind(kind)), "%s %s, event %d", machine, state, kind)
			}
		}
	}
}

func TestIdleAndFinishedMachinesIgnoreEvents(t *testing.T) {
	for _, m := range []sm.Machine{
		&prewrite{}, &primaryCommit{}, &keyFinisher{}, &heartbeat{},
		&prewrite{state: prewriteFinished},
		&primaryCommit{state: primaryDecided}, &keyFinisher{state: finisherFinished},
		&heartbeat{state: heartbeatStopped},
		&Commit{state: commitFinished},
	} {
		r := newRunner(m)
		before, done := coretest.Fingerprint(m), m.Done()
		for kind := range ports.EventKinds {
			require.Empty(t, r.Feed(ports.Event{Kind: ports.EventKind(kind), TS: 1}))
			require.Equal(t, before, coretest.Fingerprint(m))
			require.Equal(t, done, m.Done())
		}
	}
}

type commitScript struct {
	reads            *serial.ReadSet
	view, assertions buffer.View
	fast, causal     bool
	check            bool
	lines            []string
}

// readCommitScripts reads the scripts in testdata/commit.
func readCommitScripts(t *testing.T) []commitScript {
	files, err := filepath.Glob("testdata/commit/*.txt")
	require.NoError(t, err)
	var list []commitScript
	for _, f := range files {
		text, err := os.ReadFile(f)
		require.NoError(t, err)
		var c commitScript
		for block := range strings.SplitSeq(string(text), "\n\n") {
			input, _, _ := strings.Cut(block, "\n----")
			lines := strings.Split(strings.TrimSpace(input), "\n")
			for len(lines) > 0 && strings.HasPrefix(lines[0], "#") {
				lines = lines[1:]
			}
			switch {
			case len(lines) == 0:
			case strings.HasPrefix(lines[0], "txn"):
				c = commitScript{
					fast: strings.Contains(lines[0], " fast"), causal: strings.Contains(lines[0], " causal"),
					check: strings.Contains(lines[0], " check"),
				}
				c.view, c.assertions = parseWrites(t, lines[1:])
			case lines[0] == "play":
				c.lines = lines[1:]
				list = append(list, c)
			}
		}
	}
	require.NotEmpty(t, list)
	return list
}

// commitFork is a copy of a commit and its pending effects.
type commitFork struct {
	c       Commit
	env     sm.Env
	now     ports.Instant
	waits   []smtest.Sent
	out     sm.Effects
	answers int
}

func newFork(p *commitRunner) *commitFork {
	f := &commitFork{env: p.Env, now: p.Now}
	f.env.Scratch = nil
	p.c.CloneInto(&f.c)
	for n := 1; n <= p.Pending(); n++ {
		sent, _ := p.Sent(n)
		f.waits = append(f.waits, sent)
	}
	return f
}

func (f *commitFork) feed(ev ports.Event) {
	ev.Now = f.now
	f.out.Reset()
	f.c.Step(&f.env, &ev, &f.out)
	for i := range f.out.List {
		switch e := &f.out.List[i]; e.Kind {
		case sm.EffectAnswer:
			if f.c.state != commitAsking { // in asking, the answer only requests a decision on commit_ts
				f.answers++
			}
		case sm.EffectSend, sm.EffectTimestamp, sm.EffectArm, sm.EffectQuery, sm.EffectProbe, sm.EffectAsk:
			f.waits = append(f.waits, smtest.Sent{Tok: e.Tok, At: e.At, Kind: e.Kind})
		case sm.EffectLearn, sm.EffectTell, sm.EffectForget:
		}
	}
}

// failAll fails every pending effect with a cause, at its deadline, until the machine is done. The caller rejects every
// commit_ts.
func (f *commitFork) failAll(cause ports.CauseKind) bool {
	for n := 0; (len(f.waits) > 0 || f.c.state == commitAsking) && n < 1000; n++ {
		if f.c.Done() {
			return true
		}
		if f.c.state == commitAsking {
			f.feed(ports.Event{Kind: ports.EventStart})
			continue
		}
		wait := f.waits[0]
		f.waits = f.waits[1:]
		ev := ports.Event{Tok: wait.Tok, Cause: ports.Cause{Kind: cause}}
		switch wait.Kind {
		case sm.EffectSend:
			ev.Kind = ports.EventLost
		case sm.EffectTimestamp:
			ev.Kind = ports.EventRefused
		case sm.EffectArm:
			ev.Kind = ports.EventTimer
		default:
			ev.Kind = ports.EventTell
		}
		f.now = max(f.now, wait.At)
		f.feed(ev)
	}
	return f.c.Done()
}

// addresses returns tokens for every child machine, and for some addresses that do not exist.
func addresses(p *commitRunner) []ports.Tok {
	toks := []ports.Tok{{}, {Gen: 1 << 30}}
	for n := 1; n <= p.Pending(); n++ {
		sent, _ := p.Sent(n)
		toks = append(toks, sent.Tok, ports.Tok{Addr: sent.Tok.Addr, Gen: sent.Tok.Gen + 1<<20})
	}
	for hop := uint8(1); hop <= hopHeartbeat+1; hop++ {
		root := ports.Addr(0).With(0, hop)
		toks = append(toks, ports.Tok{Addr: root, Gen: 1 << 30})
		for _, inner := range []uint8{1, 2, 3, 129, 130, 255} {
			toks = append(toks, ports.Tok{Addr: root.With(1, inner), Gen: 1 << 30})
			toks = append(toks, ports.Tok{Addr: root.With(1, inner).With(2, 3), Gen: 1 << 30})
		}
	}
	return toks
}

// feedEveryEvent feeds each event to a fork, and runs the fork to its end. Most events are ignored and leave the same
// fork, which is run to its end once with a cancel and once without, and is otherwise used for the next event.
func feedEveryEvent(t *testing.T, p *commitRunner) {
	t.Helper()
	f, before, finished := newFork(p), coretest.Fingerprint(p.c), map[bool]bool{}
	for _, tok := range addresses(p) {
		for kind := range ports.EventKind(ports.EventKinds) {
			ev := ports.Event{Kind: kind, Tok: tok, TS: ms(1500), Cause: ports.Cause{Kind: ports.CauseConnection}}
			f.feed(ev)
			if len(f.out.List) == 0 && coretest.Fingerprint(&f.c) == before {
				if finished[kind == ports.EventCancel] {
					continue
				}
				finished[kind == ports.EventCancel] = true
			}
			if p.c.state != commitIdle || f.c.state != commitIdle {
				finish(t, p, f, ev, p.c.Outcome())
			}
			f = newFork(p)
		}
	}
}

// finish runs a fork to its end with failures only, and checks the outcome that its caller gets.
func finish(t *testing.T, p *commitRunner, f *commitFork, ev ports.Event, reported Outcome) {
	t.Helper()
	inDoubt := f.c.state == commitDeciding && f.c.primary.outcome.kind == outcomeMaybe
	cause := ports.CauseTimeout
	if ev.Kind == ports.EventCancel {
		cause = ports.CauseClosed
	}
	if !f.failAll(cause) {
		t.Fatalf("not done after event %d: %s", ev.Kind, f.c.String())
	}
	want := 1
	if p.c.Answered() {
		want = 0
		require.Equal(t, reported, f.c.Outcome(), "an answer changed")
	}
	require.Equal(t, want, f.answers, "answers after event %d in %s", ev.Kind, p.c)
	if inDoubt && want == 1 {
		require.Equal(t, Unknown, f.c.Outcome().Kind, "after event %d in %s", ev.Kind, p.c)
	}
	require.LessOrEqual(t, f.now, began.Add(90*time.Second+slowStoreGrace), "an end in sight")
}
