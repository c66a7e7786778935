package raw

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/core/sm/smtest"
	"github.com/tikvx/tikvx/ports"
)

const deadline = ports.Instant(60 * time.Second)

// newRunner creates a runner for a cluster of two regions: [,m) on store 1 and [m,) on store 2. Keys are not encoded.
func newRunner(m sm.Machine) *smtest.Runner {
	r := smtest.NewRunner(m)
	r.Env.Codec = key.Codec{Mode: key.Raw}
	r.Env.Regions = smtest.Regions{smtest.Entry("1:1.1 [,m) 11@1*"), smtest.Entry("2:1.1 [m,) 21@2*")}
	r.Env.Stores = smtest.Up(1, 2)
	r.Commands = map[string]func([]string) (ports.Event, error){}
	for name, command := range commands {
		r.Commands[name] = command
	}
	r.Commands["relocated"] = func(a []string) (ports.Event, error) {
		r.Env.Regions = smtest.Regions{
			smtest.Entry("1:2.1 [," + a[0] + ") 11@1*"), smtest.Entry("3:2.1 [" + a[0] + ",m) 31@1*"),
			smtest.Entry("2:1.1 [m,) 21@2*"),
		}
		return ports.Event{Kind: ports.EventTell}, nil
	}
	r.Status = func() string { return status(m) }
	return r
}

// commands are the responses that scripts can send. newRunner adds "relocated #2 b", with which the region cache
// reports that region 1 is split at b.
var commands = map[string]func([]string) (ports.Event, error){
	"value": func(a []string) (ports.Event, error) {
		return reply(&ports.RawGetReply{Value: []byte(strings.Join(a, " "))})
	},
	"notfound": func([]string) (ports.Event, error) { return reply(&ports.RawGetReply{NotFound: true}) },
	"ttl": func(a []string) (ports.Event, error) {
		n, err := strconv.ParseUint(a[0], 10, 64)
		return ports.Event{Kind: ports.EventReply, Reply: &ports.RawGetKeyTTLReply{TTL: n}}, err
	},
	"put":      func(a []string) (ports.Event, error) { return writeReply(ports.VerbRawPut, a) },
	"deleted":  func(a []string) (ports.Event, error) { return writeReply(ports.VerbRawDelete, a) },
	"puts":     func(a []string) (ports.Event, error) { return writeReply(ports.VerbRawBatchPut, a) },
	"deletes":  func(a []string) (ports.Event, error) { return writeReply(ports.VerbRawBatchDelete, a) },
	"emptied":  func(a []string) (ports.Event, error) { return writeReply(ports.VerbRawDeleteRange, a) },
	"swapped":  func(a []string) (ports.Event, error) { return swapReply(true, a) },
	"mismatch": func(a []string) (ports.Event, error) { return swapReply(false, a) },
	"noswap": func(a []string) (ports.Event, error) {
		return reply(&ports.RawCompareAndSwapReply{Text: strings.Join(a, " ")})
	},
	"pairs":   func(a []string) (ports.Event, error) { return reply(&ports.RawBatchGetReply{Pairs: parsePairs(a)}) },
	"scanned": func(a []string) (ports.Event, error) { return reply(&ports.RawScanReply{Pairs: parsePairs(a)}) },
	"fault":   parseRegionError,
}

func reply(r ports.Reply) (ports.Event, error) {
	return ports.Event{Kind: ports.EventReply, Reply: r}, nil
}

func writeReply(of ports.Verb, text []string) (ports.Event, error) {
	return reply(&ports.RawWriteReply{Of: of, Text: strings.Join(text, " ")})
}

func swapReply(done bool, previous []string) (ports.Event, error) {
	r := &ports.RawCompareAndSwapReply{Succeeded: done, PreviousAbsent: len(previous) == 0}
	if len(previous) > 0 {
		r.Previous = []byte(strings.Trim(previous[0], `"`))
	}
	return reply(r)
}

// parsePairs parses "k=v", or "k!" for a key error.
func parsePairs(args []string) []ports.Pair {
	var list []ports.Pair
	for _, a := range args {
		k, v, _ := strings.Cut(a, "=")
		p := ports.Pair{Key: []byte(k), Value: []byte(v)}
		if name, bad := strings.CutSuffix(k, "!"); bad {
			p = ports.Pair{Key: []byte(name), Err: &ports.KeyError{Kind: ports.KeyErrorOther, Text: "broken"}}
		}
		list = append(list, p)
	}
	return list
}

// parseRegionError parses "stale", "toolarge", "busy" or "split k", which splits region 1 at k.
func parseRegionError(args []string) (ports.Event, error) {
	f := &ports.RegionFault{}
	switch args[0] {
	case "stale":
		f.Kind = ports.FaultStaleCommand
	case "toolarge":
		f.Kind = ports.FaultRaftEntryTooLarge
	case "busy":
		f.Kind, f.Backoff = ports.FaultServerIsBusy, time.Millisecond
	case "split":
		f.Kind = ports.FaultEpochNotMatch
		for _, text := range []string{"1:2.1 [," + args[1] + ") 11@1", "3:2.1 [" + args[1] + ",m) 31@1"} {
			r, err := smtest.ParseRegion(text)
			if err != nil {
				return ports.Event{}, err
			}
			f.Regions = append(f.Regions, r)
		}
	default:
		return ports.Event{}, fmt.Errorf("fault %q", args[0])
	}
	return reply(&ports.RawGetReply{ReplyHeader: ports.ReplyHeader{Fault: f}})
}

// status describes a machine's result for a transcript.
func status(m sm.Machine) string {
	if !m.Done() {
		return "= working"
	}
	switch m := m.(type) {
	case *Point:
		return pointStatus(m)
	case *Batch:
		s := resultText(m.Failure())
		if m.outcomes != nil {
			s = fmt.Sprintf("= %s, of which %v", m.Outcome(), m.Outcomes())
		}
		return s + pairText(m.Pairs()) + failureText(m.Failure())
	case *DeleteRange:
		return fmt.Sprintf("= %s%s%s", m.Outcome(), remainingText(m.Rest(), m.Failure().Failed()), failureText(m.Failure()))
	case *ScanPage:
		next, more := m.Next()
		return resultText(m.Failure()) + pairText(m.Pairs()) + remainingText(next, more) + failureText(m.Failure())
	}
	return "="
}

func resultText(f *sm.Failure) string {
	if f.Failed() {
		return "= failed"
	}
	return "= done"
}

func pointStatus(p *Point) string {
	if p.Failure().Failed() {
		if p.verb.Proposes() {
			return "= " + p.Outcome().String() + failureText(p.Failure())
		}
		return "= failed" + failureText(p.Failure())
	}
	value, found := p.Value()
	ttl, _ := p.TTL()
	return fmt.Sprintf("= found %v, value %q, ttl %d, swapped %v, %s", found, value, ttl, p.Swapped(), p.Outcome())
}

func pairText(pairs []ports.KV) string {
	s := ""
	for _, p := range pairs {
		s += fmt.Sprintf(", %s=%q", p.Key, p.Value)
	}
	return s
}

func remainingText(r ports.KeyRange, left bool) string {
	if !left {
		return ""
	}
	return fmt.Sprintf(", [%q,%q) is left", r.Start, r.End)
}

func failureText(f *sm.Failure) string {
	if !f.Failed() {
		return ""
	}
	s := ": " + map[sm.FailureCode]string{
		sm.FailCancelled: "cancelled", sm.FailDeadline: "deadline", sm.FailRejected: "rejected", sm.FailLost: "lost",
		sm.FailProtocol: "protocol",
	}[f.Code]
	text := f.Text
	if f.KeyError != nil && text == "" {
		text = f.KeyError.Text
	}
	if text != "" {
		s += " (" + text + ")"
	}
	return s
}

// script plays a script, and fails the test if the script is invalid.
func script(t testing.TB, r *smtest.Runner, text string) string {
	t.Helper()
	transcript := r.Play(text)
	require.NotContains(t, transcript, "script error")
	return transcript
}

func keysOf(names ...string) [][]byte {
	var keys [][]byte
	for _, n := range names {
		keys = append(keys, []byte(n))
	}
	return keys
}

// checkTransitions plays a script and then feeds every event kind, with the newest token and with a stray token. moves
// lists the events that the machine handles, and whether the machine is done afterwards. Other events must change
// nothing and have no effects.
func checkTransitions[M sm.Machine](t *testing.T, name string, newMachine func() (M, *smtest.Runner), text string,
	answer ports.Reply, moves map[ports.EventKind]bool) {
	t.Helper()
	for kind := range ports.EventKind(ports.EventKinds) {
		for _, ownToken := range []bool{true, false} {
			m, r := newMachine()
			script(t, r, text)
			done := m.Done()
			before := m.String()
			ev := ports.Event{Kind: kind, TS: 42, Reply: answer, Cause: ports.Cause{Kind: ports.CauseConnection}}
			if sent, ok := r.Sent(r.Pending()); ok {
				ev.Tok = sent.Tok
			}
			if !ownToken {
				ev.Tok.Gen = 99
			}
			want, moved := moves[kind]
			broadcast := kind == ports.EventCancel || kind == ports.EventStart
			r.Feed(ev)
			if !moved || !ownToken && !broadcast {
				require.Equal(t, done, m.Done(), "%s on %d, mine %v", name, kind, ownToken)
				require.Equal(t, before, m.String(), "%s on %d, mine %v", name, kind, ownToken)
				require.Empty(t, r.Effects, "%s on %d, mine %v", name, kind, ownToken)
				continue
			}
			require.Equal(t, want, m.Done(), "%s on %d, mine %v", name, kind, ownToken)
		}
	}
}
