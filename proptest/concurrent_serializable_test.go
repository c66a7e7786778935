package proptest

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/tikvx/tikvx/ports"
)

// TestConcurrentSerializable is like TestConcurrentEngines, but many of its transactions are serializable.
func TestConcurrentSerializable(t *testing.T) {
	divideChecks(t, 12)
	rapid.Check(t, workloadProperty(t, drawSerializableWorkload))
}

// drawSerializableWorkload draws a workload, and makes most of its transactions serializable. With a recipe all are,
// and they omit the recipe's locks.
func drawSerializableWorkload(t *rapid.T) *workload {
	w := pick(t, drawWorkload, drawWorkload, drawEngineWorkload)(t)
	if w.recipe == nil {
		w.callers = append(w.callers, drawSkew(t)...)
	}
	for i := range w.callers {
		a := &w.callers[i]
		if a.verb != "begin" || a.has("pipelined") || w.recipe == nil && oneIn(t, 4) {
			continue
		}
		a.flags = append(a.flags, "serializable")
		a.body = withoutCalls(a.body, func(call action) bool {
			return call.verb == "advance" || call.has("at") ||
				w.recipe != nil && (call.verb == "lock" || call.verb == "get-for-update") && call.hasArg("c")
		})
	}
	return w
}

// drawSkew draws transactions that start almost at once, read some keys, and write one that they may not have read.
func drawSkew(t *rapid.T) (callers []action) {
	start := pick[time.Duration](t, 0, 100*ms, 3*time.Second)
	for i := range pick(t, 2, 3, 4) {
		a := act("begin", nil, pick(t, "", "causal"))
		a.who, a.at = fmt.Sprint(pick(t, "o", "o", "p"), "s", i), pick(t, 0, 1)
		a.delay = start + pick(t, 0, ms/4, ms/2, ms, 2*ms)
		reader, writer := program{key: pick(t, hotKeys...)}, program{key: pick(t, hotKeys...)}
		a.body = append(reader.read(t), append(writer.write(t), act("commit", nil))...)
		a.body[0].delay = 0
		callers = append(callers, a)
	}
	return callers
}

// withoutCalls returns the calls for which drop is false, also in statements and loops.
func withoutCalls(calls []action, drop func(action) bool) []action {
	calls = slices.DeleteFunc(slices.Clone(calls), drop)
	for i := range calls {
		calls[i].body = withoutCalls(calls[i].body, drop)
	}
	return calls
}

// storedRead is a result that a call has returned from the stores. value is empty if the key is absent, and
// [unknownValue] if only its existence was returned.
type storedRead struct{ key, value string }

func (o *txnChecker) recordRead(key, value string) {
	o.storedReads, o.hasResults = append(slices.Clip(o.storedReads), storedRead{key, value}), true
}

// checkSerializable checks that a serializable transaction's reads match the data at its commit_ts. If it has succeeded
// without a commit_ts, they must match the data at its start_ts or at a later commit.
func (o *txnChecker) checkSerializable(committed ports.Timestamp, succeeded bool) {
	if !o.begin.has("serializable") {
		return
	}
	others := slices.DeleteFunc(slices.Clone(o.history), func(c commit) bool { return c.start == o.begin.txn })
	staleAt := func(ts ports.Timestamp) int {
		return slices.IndexFunc(o.storedReads, func(r storedRead) bool {
			_, value := others.version(r.key, ts)
			return r.value != value && (r.value != unknownValue || value == "")
		})
	}
	if committed != 0 {
		if i := staleAt(committed); i >= 0 {
			o.fail("not serializable: it commits at %s, and has read %v", formatTS(committed), o.storedReads[i])
		}
	} else if succeeded && staleAt(o.begin.txn) >= 0 &&
		!slices.ContainsFunc(others, func(c commit) bool { return c.ts > o.begin.txn && staleAt(c.ts) < 0 }) {
		o.fail("not serializable: no timestamp has %v", o.storedReads)
	}
}
