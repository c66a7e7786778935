package raw

import (
	"fmt"
	"strings"
	"time"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/support/coretest"
)

const deadline = ports.Instant(60 * time.Second)

// newRunner returns a runner with the replies to raw commands.
func newRunner(m sm.Machine) *coretest.Runner {
	r := coretest.NewRunner(m)
	r.Status = func() string { return status(m) }
	r.Define(commands)
	return r
}

// commands are the responses that scripts can send.
var commands = map[string]coretest.Command{
	"value":    func(a []string) ports.Event { return reply(&ports.RawGetReply{Value: []byte(strings.Join(a, " "))}) },
	"notfound": coretest.Always(&ports.RawGetReply{NotFound: true}),
	"ttl":      func(a []string) ports.Event { return reply(&ports.RawGetKeyTTLReply{TTL: coretest.Number(a[0])}) },
	"put":      writeReply(ports.VerbRawPut),
	"deleted":  writeReply(ports.VerbRawDelete),
	"puts":     writeReply(ports.VerbRawBatchPut),
	"deletes":  writeReply(ports.VerbRawBatchDelete),
	"emptied":  writeReply(ports.VerbRawDeleteRange),
	"swapped":  swapReply(true),
	"mismatch": swapReply(false),
	"noswap":   func(a []string) ports.Event { return reply(&ports.RawCompareAndSwapReply{Text: strings.Join(a, " ")}) },
	"pairs":    func(a []string) ports.Event { return reply(&ports.RawBatchGetReply{Pairs: parsePairs(a)}) },
	"scanned":  func(a []string) ports.Event { return reply(&ports.RawScanReply{Pairs: parsePairs(a)}) },
	"fault":    parseRegionError,
}

var reply = coretest.Reply

// writeReply returns the command for the reply to a write. Its arguments are the text of an error.
func writeReply(of ports.Verb) coretest.Command {
	return func(text []string) ports.Event {
		return reply(&ports.RawWriteReply{Of: of, Text: strings.Join(text, " ")})
	}
}

// swapReply returns the command for a CompareAndSwap reply. Its argument is the previous value, if there is one.
func swapReply(done bool) coretest.Command {
	return func(previous []string) ports.Event {
		r := &ports.RawCompareAndSwapReply{Succeeded: done, PreviousAbsent: len(previous) == 0}
		if len(previous) > 0 {
			r.Previous = []byte(strings.Trim(previous[0], `"`))
		}
		return reply(r)
	}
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
func parseRegionError(args []string) ports.Event {
	if args[0] == "split" {
		return coretest.SplitError(args[1])
	}
	return coretest.ParseRegionError(map[string][]string{
		"stale": {"StaleCommand"}, "toolarge": {"RaftEntryTooLarge"}, "busy": {"ServerIsBusy", "backoff=1ms"},
	}[args[0]])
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
