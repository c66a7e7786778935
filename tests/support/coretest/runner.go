package coretest

import (
	"strings"
	"testing"

	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/support/smtest"
)

// Runner is an [smtest.Runner] with the script commands that several packages of core need.
type Runner struct{ *smtest.Runner }

// Command builds an event from the arguments of a line in a script.
type Command func(args []string) ports.Event

// NewRunner returns a runner whose caches have two regions, [,m) on store 1 and [m,) on store 2. Keys are not encoded,
// so that they stay readable. It adds these commands to those of [smtest.Runner.Play]:
//
//	present #1 T20       the current timestamp
//	status #1 alive 30   a CheckTxnStatus reply; see [ParseStatus]
//	removed #1 [error]   a ResolveLock reply
//	unlocked #1 [error]  a PessimisticRollback reply
//	nothing #1           a reply event without a reply
//	fault #1 NotLeader   a region error; see [ParseRegionError]
//	splits #1 b          EpochNotMatch, because region 1 is split at b; the region cache stays as it is
//	forgets #1           EpochNotMatch without regions; the region cache becomes empty
//	relocated #2 b       a lookup ends, and the region cache has region 1 split at b
func NewRunner(m sm.Machine) *Runner {
	r := &Runner{smtest.NewRunner(m)}
	r.Env.Codec = key.Codec{Mode: key.Raw}
	r.Env.Regions, r.Env.Stores = Cache("1:1.1 [,m) 11@1*", "2:1.1 [m,) 21@2*"), smtest.Up(1, 2)
	r.Commands = map[string]func([]string) (ports.Event, error){}
	r.Define(map[string]Command{
		"present": func(a []string) ports.Event { return ports.Event{Kind: ports.EventTimestamp, TS: TS(a[0])} },
		"status":  ParseStatus, "removed": ParseResolveLock, "unlocked": parsePessimisticRollback,
		"nothing": Always(nil), "fault": ParseRegionError,
		"splits": func(a []string) ports.Event { return SplitError(a[0]) },
		"forgets": func([]string) ports.Event {
			r.Env.Regions = Cache()
			return RegionError(ports.RegionFault{Kind: ports.FaultEpochNotMatch})
		},
		"relocated": func(a []string) ports.Event {
			r.Env.Regions = SplitCache(a[0])
			return ports.Event{Kind: ports.EventTell}
		},
	})
	return r
}

// Define adds or replaces script commands.
func (r *Runner) Define(commands map[string]Command) {
	for name, command := range commands {
		r.Commands[name] = func(args []string) (ports.Event, error) { return command(args), nil }
	}
}

// Script plays a script and returns its transcript. It fails the test if the script is invalid.
func (r *Runner) Script(t testing.TB, script string) string {
	t.Helper()
	transcript := r.Play(script)
	if strings.Contains(transcript, "script error") {
		t.Fatal(transcript)
	}
	return shortenTimestamps(transcript)
}

// Token returns the token of effect number n, or the zero token if there is no such effect.
func (r *Runner) Token(n int) ports.Tok {
	sent, _ := r.Sent(n)
	return sent.Tok
}

// Respond feeds ev as the response to effect number n.
func (r *Runner) Respond(n int, ev ports.Event) {
	ev.Tok = r.Token(n)
	r.Feed(ev)
}

// RespondLast feeds ev as the response to the newest effect.
func (r *Runner) RespondLast(ev ports.Event) { r.Respond(r.Pending(), ev) }

// Reply returns the event that carries a reply.
func Reply(r ports.Reply) ports.Event { return ports.Event{Kind: ports.EventReply, Reply: r} }

// Always returns a command that responds with the same reply each time.
func Always(r ports.Reply) Command { return func([]string) ports.Event { return Reply(r) } }

// RegionError returns a reply with a region error. The reply is a GetReply, but can answer any command, because a call
// checks for a region error before it looks at the reply's type.
func RegionError(f ports.RegionFault) ports.Event {
	return Reply(&ports.GetReply{Fault: &f})
}

// SplitCache returns the region cache of [NewRunner] after a split of region 1 at a key.
func SplitCache(at string) smtest.Regions {
	return Cache("1:2.1 [,"+at+") 11@1*", "3:2.1 ["+at+",m) 31@1*", "2:1.1 [m,) 21@2*")
}

// SplitError returns the EpochNotMatch error that reports the split of [SplitCache]. Like TiKV's, it names no leaders.
func SplitError(at string) ports.Event {
	return ParseRegionError([]string{"EpochNotMatch", "1:2.1//" + at + "/11@1", "3:2.1/" + at + "/m/31@1"})
}

// ParseResolveLock parses a ResolveLock reply. An argument is the text of its error.
func ParseResolveLock(args []string) ports.Event {
	r := &ports.ResolveLockReply{}
	if len(args) > 0 {
		r.Err = &ports.KeyError{Kind: ports.KeyAbort, Text: args[0]}
	}
	return Reply(r)
}

func parsePessimisticRollback(args []string) ports.Event {
	r := &ports.PessimisticRollbackReply{}
	if len(args) > 0 {
		r.Errors = []ports.KeyError{{Kind: ports.KeyErrorOther, Text: args[0]}}
	}
	return Reply(r)
}

// Fingerprint returns a hash of all fields of a machine or a part of one, including its tokens.
func Fingerprint(m interface{ Fingerprint(h *sm.Hash) }) uint64 {
	h := sm.NewHash()
	h.Raw = true
	m.Fingerprint(h)
	return h.Sum()
}
