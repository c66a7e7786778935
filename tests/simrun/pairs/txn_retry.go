package pairs

import (
	"errors"
	"strings"

	"github.com/tikvx/tikvx/app"
)

// recordWaits records a lock call that has ended with err, for [caller.checkRetryLocks]. The model does not know
// whether a call has begun if its error is no deadlock, nor which keys a call with OnlyIfExists has locked.
func (t *txn) recordWaits(s *step, keys []string, err error) {
	for _, k := range keys {
		if s.has("NoWait") || s.has("WaitUpTo") || s.has("Shared") {
			t.exempt[k] = true
			continue
		}
		t.awaited[k] = t.awaited[k] || !s.has("OnlyIfExists") && (err == nil || errors.Is(err, app.ErrDeadlock))
	}
}

// checkRetryLocks checks the locks with which an attempt begins, and adds them to its model. last is the previous
// attempt of the same Update, or nil. Only the retry of a serializable and pessimistic transaction begins with locks.
// A store can lose locks unless the cluster is calm.
func (c *caller) checkRetryLocks(last *txn) {
	t, held := c.txn, map[string]bool{}
	for _, l := range c.world.Locks() {
		if l.StartTS == t.start {
			held[strings.TrimPrefix(string(l.Key), c.prefix)] = true
		}
	}
	reserves := last != nil && c.scopes.txn.hasAll(setOf("Serializable", "Pessimistic"))
	for _, k := range sharedKeys {
		var may, must bool
		if reserves && !last.exempt[k] {
			must, may = last.awaited[k]
		}
		if held[k] && !may || !held[k] && must && c.plan.weather == calm {
			c.failf("whether the attempt begins with a lock on %q is %v", k, held[k])
		}
		t.touched[k], t.maybeLocked[k] = may, may
	}
	if len(held) > 0 {
		c.LockedFirst++
	}
}
