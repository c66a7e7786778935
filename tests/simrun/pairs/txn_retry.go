package pairs

import (
	"errors"
	"slices"
	"strings"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/simrun/verdict"
)

// recordWaits records a lock call that has ended with err, for [caller.checkRetryLocks]. The model does not know
// whether a call has begun if its error is no deadlock, nor which keys a call with OnlyIfExists has locked.
func (t *txn) recordWaits(s *step, keys []string, err error) {
	for _, k := range keys {
		must, may := t.awaited[k]
		if must {
			continue
		}
		t.prefixMayEnd = t.prefixMayEnd || s.has("OnlyIfExists") || s.has("NoWait") || s.has("WaitUpTo")
		listed := !t.prefixMayEnd && (err == nil || errors.Is(err, app.ErrDeadlock))
		t.awaited[k] = listed && !s.has("Shared")
		switch {
		case listed && s.has("Shared"):
			t.awaitedShared = append(t.awaitedShared, k)
		case listed && !may:
			for _, earlier := range t.awaitedShared {
				t.awaited[earlier] = true
			}
		}
	}
	for k := range t.writes {
		if s.has("Shared") && !t.awaited[k] {
			t.awaited[k] = false // the call may have locked the key as the primary
		}
	}
}

// recordLockRequest records the keys of a lock request, and its transaction if it has met a lock or a deadlock.
func (r *run) recordLockRequest(request ports.Request, reply ports.Reply) {
	locks, ok := reply.(*ports.PessimisticLockReply)
	if !ok {
		return
	}
	q := request.(*ports.PessimisticLockRequest)
	for _, m := range q.Mutations {
		r.requested[q.StartTS] = append(r.requested[q.StartTS], strings.TrimPrefix(string(m.Key), r.prefix))
	}
	if slices.ContainsFunc(locks.Errors, func(e ports.KeyError) bool {
		return e.Kind == ports.KeyLocked || e.Kind == ports.KeyDeadlock
	}) {
		r.blocked = append(r.blocked, q.StartTS)
	}
}

// mayHaveGivenUp reports whether a transaction that began between two attempts was blocked before any function ran.
func (r *run) mayHaveGivenUp(last, next *txn) bool {
	return slices.ContainsFunc(r.blocked, func(start ports.Timestamp) bool {
		return last.start < start && start < next.start && r.byStart[start] == nil
	})
}

// checkRetryLocks checks the locks with which an attempt begins, and adds them to its model. last is the previous
// attempt of the same Update, or nil. Only the retry of a serializable and pessimistic transaction begins with locks.
// They are those of a prefix of the last lock calls, or none if the retry has given them up.
// A store can lose locks unless the cluster is calm.
func (c *caller) checkRetryLocks(last *txn) {
	t, held := c.txn, map[string]bool{}
	owned := func(l ports.Lock) bool { return l.StartTS == t.start }
	for _, l := range c.world.Locks() {
		if owned(l) || slices.ContainsFunc(l.Shared, owned) {
			held[strings.TrimPrefix(string(l.Key), c.prefix)] = true
		}
	}
	reserves := last != nil && c.scopes.txn.hasAll(setOf("Serializable", "Pessimistic"))
	gaveUp := reserves && len(held) == 0 && c.mayHaveGivenUp(last, t)
	for _, k := range sharedKeys {
		var may, must bool
		if reserves {
			must, may = last.awaited[k]
		}
		if held[k] && !may || !held[k] && must && !gaveUp && c.plan.weather == calm {
			c.failf(verdict.RetryLocks, "whether the attempt begins with a lock on %q is %v", k, held[k])
		}
		if must && len(held) > 0 && !slices.Contains(c.requested[t.start], k) {
			c.failf(verdict.RetryLocks, "the attempt begins with locks, but has not requested %q", k)
		}
		t.touched[k], t.maybeLocked[k] = may, may
	}
	if len(held) > 0 {
		c.LockedFirst++
	}
}
