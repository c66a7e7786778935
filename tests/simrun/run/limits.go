package run

import (
	"maps"
	"slices"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/core/limit"
	"github.com/tikvx/tikvx/core/lock"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/simrun/verdict"
)

// slotChecker checks the store limit and the windows of one client:
//
//   - the requests in flight to a store never exceed the limit;
//   - the requests that are exempt do not wait, except that a repeated rollback may wait in a backlog;
//   - no request starves: none is overtaken by a later one of the same or a lower priority, and none waits while its
//     store has room. limits_order.go has these rules, and their exceptions for overload. A breach is a lapse.
type slotChecker struct {
	sm.Visitor
	trial    *trial
	limit    int
	inFlight map[ports.StoreID]int
	// waits lists the claims whose machines have not received a result, oldest call first.
	waits []slotWait
	// rollingBack has the calls whose last attempt was a rollback.
	rollingBack map[callAddress]bool
	lanes       map[ports.StoreID]*[sm.Lanes]laneState
}

// callAddress identifies a routed call by its operation and its address in the state machine.
type callAddress struct {
	env  *sm.Env
	addr ports.Addr
}

func newSlotChecker(t *trial, limit int) *slotChecker {
	return &slotChecker{
		Visitor: &t.triples, trial: t, limit: limit, inFlight: map[ports.StoreID]int{}, rollingBack: map[callAddress]bool{},
		lanes: map[ports.StoreID]*[sm.Lanes]laneState{},
	}
}

var _ sm.Inspector = (*slotChecker)(nil)

// exempt reports whether a request bypasses the store limit. A split sends a ScanLock up to timestamp 1 only to confirm
// a cached region. That request removes no lock, and uses the split's slot. Without raw keys, only a watch sends a
// RawScan.
func (c *slotChecker) exempt(hdr *ports.Header, req ports.Request) bool {
	if scan, ok := req.(*ports.ScanLockRequest); ok && scan.MaxTS == 1 {
		return false
	}
	verb := req.Verb()
	return hdr.Region.ID == 0 || verb.Upkeep() || verb == ports.VerbCommit || verb == ports.VerbPessimisticLock ||
		verb == ports.VerbRawScan && !c.trial.rawKeys
}

// count adds n to the requests in flight to an attempt's store. It does nothing for a nil checker.
func (c *slotChecker) count(a *sim.Attempt, n int) {
	if c == nil || c.exempt(a.Header, a.Request) {
		return
	}
	lane := c.lane(a.To.Store, sm.LaneOf(a.Request.Verb()))
	lane.inFlight += n
	if now := c.trial.world.Now(); n < 0 {
		lane.slowest, lane.endedAt = max(lane.slowest, now.Sub(a.Sent)), now
	}
	if c.inFlight[a.To.Store] += n; c.inFlight[a.To.Store] > c.limit {
		c.trial.failf(verdict.StoreLimit, "%s has more than %d requests in flight to store %d", a.Client.Name(), c.limit,
			a.To.Store)
	}
	for i := range c.waits {
		if w := &c.waits[i]; w.store == a.To.Store && w.why == hasRoom && c.inFlight[w.store] >= c.limit {
			w.why = ""
		}
	}
}

// onClaim records a new claim of the root machine m.
func (c *slotChecker) onClaim(m sm.Machine, env *sm.Env, e *sm.Effect, claim *limit.SlotClaim) {
	now, call := c.trial.world.Now(), callAddress{env, e.Tok.Addr}
	at := len(c.waits)
	for at > 0 && c.waits[at-1].Since > claim.Since {
		at--
	}
	// The backlog also paces the cleanup of a commit whose outcome is unknown.
	if _, cleansUp := m.(*lock.TxnResolver); claim.Rollback && !c.rollingBack[call] && !cleansUp {
		c.trial.lapsef(verdict.SlotOrder, "a request waits in the backlog of store %d, but repeats no rollback", e.Ask.Store)
	}
	// The claims of a backlog wait only for each other, so the rules of order do not apply.
	if !claim.Rollback || !env.Windows[e.Ask.Store][sm.Writes].Backlog {
		c.waits = slices.Insert(c.waits, at, slotWait{
			env: env, tok: e.Tok, store: e.Ask.Store, SlotClaim: *claim, claimedAt: now,
		})
	}
}

// Inspect implements [sm.Inspector].
func (c *slotChecker) Inspect(m sm.Machine, env *sm.Env, ev *ports.Event, out *sm.Effects) {
	c.checkOverdue(env)
	answered := func(w slotWait) bool { return ev.Kind == ports.EventTell && w.env == env && w.tok == ev.Tok }
	if i := slices.IndexFunc(c.waits, answered); i >= 0 {
		if ev.Cause.Kind == ports.CauseNone {
			c.onGranted(i, out)
		}
		c.waits = slices.Delete(c.waits, i, i+1)
	}
	withdrawn := m.Done()
	for i := range out.List {
		e := &out.List[i]
		withdrawn = withdrawn || e.Kind == sm.EffectAnswer // the claims rest until the machine is stepped again
		if e.Kind == sm.EffectSend {
			verb := e.Request.Verb()
			c.rollingBack[callAddress{env, e.Tok.Addr}] = verb == ports.VerbBatchRollback ||
				verb == ports.VerbPessimisticRollback
		}
		if e.Kind != sm.EffectAsk {
			continue
		}
		if claim, ok := e.Ask.Value.(*limit.SlotClaim); ok {
			c.onClaim(m, env, e, claim)
		}
	}
	if withdrawn {
		c.waits = slices.DeleteFunc(c.waits, func(w slotWait) bool { return w.env == env })
	}
	if m.Done() {
		maps.DeleteFunc(c.rollingBack, func(call callAddress, _ bool) bool { return call.env == env })
	}
}
