package run

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/core/limit"
	"github.com/tikvx/tikvx/core/lock"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// In one of storeLimitSeeds runs the clients have a store limit, and in one of attemptTimeoutSeeds their transactions
// have an attempt timeout. The first client of each run has neither.
const (
	storeLimitSeeds, storeLimitRemainder         = 11, 9
	attemptTimeoutSeeds, attemptTimeoutRemainder = 13, 8
)

// attemptTimeouts range from less than any round trip to more than an ordinary one.
var attemptTimeouts = [...]time.Duration{10 * time.Microsecond, time.Millisecond, 20 * time.Millisecond}

// limitOptions returns the limits of the next client, and the checker of its slots. Every client needs one, since
// faults alone can create a window or a backlog. The values come from the seed, so that they do not shift the chooser's
// decisions.
func (r *simulation) limitOptions() (opts []app.ClientOption, checker *slotChecker) {
	seed, nth := r.report.Seed, uint64(len(r.opened))
	isFirst := nth == 1 // the setup client is 0
	if !isFirst && seed%attemptTimeoutSeeds == attemptTimeoutRemainder {
		d := attemptTimeouts[(seed/attemptTimeoutSeeds+nth)%uint64(len(attemptTimeouts))]
		opts = append(opts, app.WithTxnDefaults(app.AttemptTimeout(d)))
	}
	slots := math.MaxInt
	if !isFirst && seed%storeLimitSeeds == storeLimitRemainder {
		slots = 1 + int((seed/storeLimitSeeds+nth)%3)
		opts = append(opts, app.WithStoreLimit(slots))
	}
	checker = &slotChecker{
		Visitor: &r.triples, observer: r.observer, limit: slots,
		inFlight: map[ports.StoreID]int{}, queued: map[callAddress]*queueTime{}, rollingBack: map[callAddress]bool{},
		sentAt: map[*sim.Attempt]ports.Instant{}, lanes: map[ports.StoreID]*[sm.Lanes]laneState{},
	}
	return opts, checker
}

// slotChecker checks the store limit and the windows of one client:
//
//   - the requests in flight to a store never exceed the limit;
//   - the requests that are exempt do not wait, except that a repeated rollback may wait in a backlog;
//   - no request starves: none is overtaken by a later one of the same or a lower priority, and none waits while its
//     store has room. limits_order.go has these rules, and their exceptions for overload.
type slotChecker struct {
	sm.Visitor
	observer *observer
	limit    int
	inFlight map[ports.StoreID]int
	// waits lists the claims whose machines have not received a result, oldest call first.
	waits []slotWait
	// queued holds the calls that have claimed a slot since their last attempt. stepped identifies the operation whose
	// state machine has made the last step. The requests that are being submitted belong to it.
	queued  map[callAddress]*queueTime
	stepped *sm.Env
	// rollingBack has the calls whose last attempt was a rollback.
	rollingBack map[callAddress]bool
	// sentAt has the requests in flight.
	sentAt map[*sim.Attempt]ports.Instant
	lanes  map[ports.StoreID]*[sm.Lanes]laneState
}

// callAddress identifies a routed call by its operation and its address in the state machine.
type callAddress struct {
	env  *sm.Env
	addr ports.Addr
}

// queueTime records a call's waits under the store limit.
type queueTime struct {
	// claim, store and claimedAt describe the last claim.
	claim     ports.Tok
	store     ports.StoreID
	claimedAt ports.Instant
	total     time.Duration
	// skipped are the stores of the claims that have expired.
	skipped []ports.StoreID
}

var _ sm.Inspector = (*slotChecker)(nil)

// exempt reports whether a request bypasses the store limit. A split sends a ScanLock up to timestamp 1 only to confirm
// a cached region. That request removes no lock, and uses the split's slot.
func exempt(hdr *ports.Header, req ports.Request) bool {
	if scan, ok := req.(*ports.ScanLockRequest); ok && scan.MaxTS == 1 {
		return false
	}
	verb := req.Verb()
	return hdr.Region.ID == 0 || verb.Upkeep() || verb == ports.VerbCommit || verb == ports.VerbPessimisticLock
}

func (c *slotChecker) report(format string, args ...any) {
	if o := c.observer; len(o.violations) < 32 {
		o.violations = append(o.violations,
			fmt.Sprintf("at %v: ", time.Duration(o.world.Now()))+fmt.Sprintf(format, args...))
	}
}

// count adds n to the requests in flight to an attempt's store. It does nothing for a nil checker.
func (c *slotChecker) count(a *sim.Attempt, n int) {
	if c == nil || exempt(a.Header, a.Request) {
		return
	}
	lane := c.lane(a.To.Store, sm.LaneOf(a.Request.Verb()))
	lane.inFlight += n
	if now := c.observer.world.Now(); n > 0 {
		c.sentAt[a] = now
	} else {
		lane.slowest, lane.endedAt = max(lane.slowest, now.Sub(c.sentAt[a])), now
		delete(c.sentAt, a)
	}
	if c.inFlight[a.To.Store] += n; c.inFlight[a.To.Store] > c.limit {
		c.report("%s has more than %d requests in flight to store %d", a.Client.Name(), c.limit, a.To.Store)
	}
	for i := range c.waits {
		if w := &c.waits[i]; w.store == a.To.Store && w.why == hasRoom && c.inFlight[w.store] >= c.limit {
			w.why = ""
		}
	}
}

// reportQueued reports to the backoff checker how long an attempt has waited for a slot, and which stores it has
// skipped. It does nothing if c is nil.
func (c *slotChecker) reportQueued(a *sim.Attempt) {
	if c == nil {
		return
	}
	call := callAddress{c.stepped, a.Caller.Addr}
	if q := c.queued[call]; q != nil {
		c.observer.stores.Queued(a, q.total, q.skipped)
		delete(c.queued, call)
	}
}

// onClaim records a new claim of the root machine m.
func (c *slotChecker) onClaim(m sm.Machine, env *sm.Env, e *sm.Effect, claim *limit.SlotClaim) {
	now, call := c.observer.world.Now(), callAddress{env, e.Tok.Addr}
	at := len(c.waits)
	for at > 0 && c.waits[at-1].Since > claim.Since {
		at--
	}
	// The backlog also paces the cleanup of a commit whose outcome is unknown.
	if _, cleansUp := m.(*lock.TxnResolver); claim.Rollback && !c.rollingBack[call] && !cleansUp {
		c.report("a request waits in the backlog of store %d, but repeats no rollback", e.Ask.Store)
	}
	// The claims of a backlog wait only for each other, so the rules of order do not apply.
	if !claim.Rollback || !env.Windows[e.Ask.Store][sm.Writes].Backlog {
		c.waits = slices.Insert(c.waits, at, slotWait{
			env: env, tok: e.Tok, store: e.Ask.Store, SlotClaim: *claim, claimedAt: now,
		})
	}
	if c.queued[call] == nil {
		c.queued[call] = &queueTime{}
	}
	q := c.queued[call]
	q.claim, q.store, q.claimedAt = e.Tok, e.Ask.Store, now
}

// Inspect implements [sm.Inspector].
func (c *slotChecker) Inspect(m sm.Machine, env *sm.Env, ev *ports.Event, out *sm.Effects) {
	c.checkOverdue(env)
	c.stepped = env
	if q := c.queued[callAddress{env, ev.Tok.Addr}]; q != nil && ev.Kind == ports.EventTell && q.claim == ev.Tok {
		if q.total += c.observer.world.Now().Sub(q.claimedAt); ev.Cause.Kind != ports.CauseNone {
			q.skipped = append(q.skipped, q.store)
		}
	}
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
		maps.DeleteFunc(c.queued, func(call callAddress, _ *queueTime) bool { return call.env == env })
		maps.DeleteFunc(c.rollingBack, func(call callAddress, _ bool) bool { return call.env == env })
	}
}
