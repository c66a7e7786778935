package proptest

import (
	"context"
	"maps"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// TestConcurrentEngines is like TestConcurrent, but its transactions also make the calls of query engines.
func TestConcurrentEngines(t *testing.T) {
	divideChecks(t, 12)
	rapid.Check(t, workloadProperty(t, drawEngineWorkload))
}

// drawEngineWorkload draws a workload, and inserts calls into its transactions. Recipes get only the options, because
// their invariants rest on reads that these calls would stop protecting.
func drawEngineWorkload(t *rapid.T) *workload {
	w := drawWorkload(t)
	for i := range w.callers {
		a := &w.callers[i]
		if a.verb != "begin" {
			continue
		}
		a.flags = append(a.flags, pick(t, nil, []string{"cached"}, []string{"leased"}, []string{"cached", "renewed"})...)
		a.flags = append(a.flags, pick(t, nil, nil, []string{"limited"})...)
		a.wait = pick(t, 0, 0, 2*ms, 100*ms)
		if w.recipe != nil || a.has("pipelined") {
			continue
		}
		for range pick(t, 0, 1, 2, 3) {
			at := rapid.IntRange(0, len(a.body)-1).Draw(t, "position")
			a.body = slices.Insert(slices.Clone(a.body), at, drawEngineCalls(t, a.pessimistic(), a.body[at].args)...)
		}
	}
	return w
}

// drawEngineCalls draws calls, mostly on one of the keys in near.
func drawEngineCalls(t *rapid.T, pessimistic bool, near []string) []action {
	key := []string{pick(t, slices.Concat(hotKeys, near, near, near)...)}
	unchanged := []action{act("put", key), act("unchanged", key)}
	if !pessimistic {
		return unchanged
	}
	advance := withTiming(t, act("advance", nil))
	lock := withLockWait(t, act("lock", key, "at", pick(t, "", "", "", "shared")))
	return pick(t, []action{advance}, []action{advance}, []action{advance, act("get", key)}, []action{lock},
		[]action{lock, act("get", key), act("put", key)}, unchanged,
		append(unchanged, pick(t, advance, lock), act("put", key)))
}

// unchangedEntry is an entry that was marked as unchanged while the transaction read at readTS.
type unchangedEntry struct {
	value  string
	readTS ports.Timestamp
}

func (o *txnChecker) markUnchanged(e *event) {
	k := e.args[0]
	w := o.writes[k]
	if _, locked := o.locks[k]; w.entry == nil && !locked && !o.maybeLocked[k] {
		w.entry = &unchangedEntry{value: w.value, readTS: e.readTS}
	}
	w.marks = app.Unchanged
	o.writes[k], o.hasMarks = w, true
}

// mayHideChange reports whether the transaction has marked an entry as unchanged, and one of its keys has a record
// above its start_ts. A store reports a newer record for all keys of a request. An entry that was marked wrongly looks
// the same to the client once the read timestamp has advanced.
func (o *txnChecker) mayHideChange() bool {
	return o.hasMarks && slices.ContainsFunc(hotKeys, func(k string) bool {
		if u := o.writes[k].entry; u != nil && u.readTS < o.readTS {
			if _, stored := o.history.version(k, u.readTS); stored != u.value {
				return true
			}
		}
		return o.usedKeys[k] && o.lastRecord[k] > o.begin.txn
	})
}

// lockAt gets a timestamp, pauses as for a read at it, and locks the keys at that timestamp.
func (c *caller) lockAt(ctx context.Context, keys [][]byte, e *event) (err error) {
	if e.lockTS, err = c.dbs[0].Timestamp(ctx); err != nil {
		return err
	}
	c.task.Sleep(10 * ms)
	_, err = c.tx.Lock(ctx, keys, append(e.lockOptions(), app.LockAt(e.lockTS))...)
	return err
}

// advance discards the versions that the caller has seen of unlocked keys. Its writes of those keys become blind.
func (o *txnChecker) advance(e *event) {
	o.pinned, o.mayHaveRead, o.staleAt, o.newest = 0, false, ports.MaxTimestamp, max(o.newest, e.readTS)
	for _, k := range hotKeys {
		if _, locked := o.locks[k]; !locked {
			o.forget(k)
		}
	}
}

// forget makes the writes of a key independent of the version that the caller has seen.
func (o *txnChecker) forget(k string) {
	delete(o.seen, k)
	for _, writes := range []map[string]intent{o.writes, o.savepointWrites} {
		if w, written := writes[k]; written {
			w.blind = true
			writes[k] = w
		}
	}
}

// lockAt checks a successful lock call with LockAt. The caller relies on the versions at that timestamp from then on.
func (o *txnChecker) lockAt(e *event) {
	before := maps.Clone(o.locks)
	o.lock(e)
	o.newest = max(o.newest, e.lockTS)
	for _, k := range e.args {
		if _, held := before[k]; held {
			continue
		}
		o.forget(k)
		o.seen[k], _ = o.history.version(k, e.lockTS)
		l := o.locks[k]
		l.returned, l.guardsReads = true, false
		o.locks[k] = l
	}
}
