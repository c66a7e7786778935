package app

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/tikvx/tikvx/core/gc"
	"github.com/tikvx/tikvx/core/lock"
	"github.com/tikvx/tikvx/core/txn"
	"github.com/tikvx/tikvx/ports"
)

// gcRound is one collection.
//
// The order is what makes it safe: PD moves the txn safe point, from which on clients begin no older reads and commits.
// When the last client has learnt of it, the locks of all older transactions are resolved. Only then may stores drop
// what is older, the records by which locks are judged among it.
//
// A PD without GC states has the txn safe point in etcd (see [gc.Fallback]). One that has them caches that key, and may
// hide a value from clients that a collector wrote around it. So a round during which PD was upgraded begins anew.
type gcRound struct {
	admin    *Admin
	op       string
	keep     time.Duration
	settings gcSettings
	report   GCReport
	// expired are the barriers of clients that had expired when PD was asked last.
	expired []string
	// noGCStates: PD has served some request of this round without GC states.
	noGCStates bool
}

// errUpgraded ends a round during which PD has got GC states.
var errUpgraded = errors.New("PD was upgraded")

// gcWait is how long a collector waits after it has moved the txn safe point. Clients rely on an older one for
// [ports.SafePointAge] (TiDB waits for 100 s, too).
const gcWait = ports.SafePointAge + 10*time.Second

func (r *gcRound) check(ctx context.Context) error {
	if err := r.admin.client.ready(ctx, r.op, txnKeys); err != nil {
		return err
	}
	if r.keep <= 0 {
		return misuse(r.op, "keep", "not above 0")
	}
	if r.settings.besideTiDB {
		return nil
	}
	reply, _, err := r.admin.request(ctx, r.op, ports.AdminRequest{Kind: ports.AdminFindTiDB})
	var e *Error
	switch {
	case errors.As(err, &e) && (e.Code == ErrUnsupported || e.Code == ErrRejected):
		return refused(r.op, ErrBlocked, "", "PD does not say whether a TiDB collects garbage here; see BesideTiDB")
	case err != nil:
		return err
	case reply.Found:
		return refused(r.op, ErrBlocked, "", "a TiDB collects garbage in this cluster; see BesideTiDB")
	}
	return nil
}

func (r *gcRound) run(ctx context.Context) error {
	for again := false; ; again = true {
		r.noGCStates, r.report.BlockedBy = false, ""
		switch err := r.attempt(ctx); {
		case errors.Is(err, errUpgraded):
		case err != nil && again:
			return withUnknownOutcome(err) // the txn safe point may have moved
		default:
			return err
		}
	}
}

// state asks for the GC state.
func (r *gcRound) state(ctx context.Context) (GCState, error) {
	reply, err := r.admin.askGCState(ctx, r.op)
	switch {
	case err != nil:
		return GCState{}, err
	case r.noGCStates && !reply.NoGCStates:
		return GCState{}, errUpgraded
	}
	r.noGCStates = reply.NoGCStates
	return gcStateOf(&reply.GC), nil
}

func (r *gcRound) attempt(ctx context.Context) error {
	c := r.admin.client
	now, err := c.timestamp(ctx, r.op, c.deadline(ctx))
	if err != nil {
		return err
	}
	state, err := r.state(ctx)
	if err != nil {
		return err
	}
	// The GC safe point is the greater one after an upgrade from a PD without GC states.
	target := max(ports.ComposeTimestamp(max(now.Physical()-r.keep.Milliseconds(), 1), 0), state.SafePoint)
	if r.settings.dryRun {
		return r.estimate(ctx, target, &state)
	}
	if err := r.sweep(ctx, &state); err != nil {
		return err
	}
	if target > state.TxnSafePoint {
		if err := r.advance(ctx, target, &state); err != nil {
			return err
		}
	}
	r.report.SafePoint = state.SafePoint
	if state.TxnSafePoint <= state.SafePoint {
		return nil
	}
	// The stores may still execute the commits of transactions that are younger than txn.SafeAge.
	age := time.Duration(now.Physical()-state.TxnSafePoint.Physical()) * time.Millisecond
	wait := max(gcWait, txn.SafeAge-age)
	r.tell(GCProgress{Phase: GCWaiting, Wait: wait}, state.TxnSafePoint)
	if err := c.driver.Await(ctx, wait); err != nil {
		return broken(ctx, r.op, Unknown, err)
	}
	return withUnknownOutcome(r.collect(ctx, state.TxnSafePoint)) // the txn safe point has moved
}

// advance moves the txn safe point as far as barriers let it.
func (r *gcRound) advance(ctx context.Context, target ports.Timestamp, state *GCState) error {
	request := ports.AdminRequest{Kind: ports.AdminAdvanceTxnSafePoint, TS: target}
	reply, _, err := r.admin.request(ctx, r.op, request)
	if err != nil {
		return err
	}
	r.noGCStates = r.noGCStates || reply.NoGCStates
	switch reply.Refusal {
	case ports.AdminAccepted:
		state.TxnSafePoint, r.report.BlockedBy = reply.New, reply.Blocker
		return nil
	case ports.AdminRefusedDecreasing: // another collection was faster
		*state, err = r.state(ctx)
		return err
	case ports.AdminRefusedGCStates:
		if _, err := r.state(ctx); err != nil {
			return err
		}
	default:
	}
	return refusalError(r.op, &request, reply.Refusal)
}

const (
	// maxExpired is the number of expired barriers that PD surely deletes at once.
	maxExpired = 64
	// sweepPause is how long a collector waits before it takes them for expired.
	sweepPause = 5 * time.Second
)

// sweep deletes barriers that clients have left behind, one by one. PD deletes expired barriers when the txn safe point
// moves, but all of them in one transaction of etcd, which takes 128 operations at most: with more, no garbage is
// collected any more. A barrier that has less than a second to live looks expired, too, and may still be prolonged. So
// only those are deleted that were expired when PD was asked before. A PD without GC states needs no help.
func (r *gcRound) sweep(ctx context.Context, state *GCState) error {
	for !r.noGCStates {
		before, left := r.expired, 0
		r.expired = nil
		for _, b := range state.Barriers {
			switch {
			case b.TTL > 0 || !strings.HasPrefix(b.Name, gc.BarrierPrefix):
				continue
			case slices.Contains(before, b.Name):
				if err := r.admin.DeleteBarrier(ctx, b.Name); err != nil {
					return err
				}
				continue
			}
			left++
			r.expired = append(r.expired, b.Name)
		}
		if left <= maxExpired {
			return nil
		}
		if err := r.admin.client.driver.Await(ctx, sweepPause); err != nil {
			return broken(ctx, r.op, NotApplied, err)
		}
		next, err := r.state(ctx)
		if err != nil {
			return err
		}
		state = &next
	}
	return nil
}

// collect resolves the locks of transactions that began before a timestamp, and lets stores drop what is older.
func (r *gcRound) collect(ctx context.Context, safePoint ports.Timestamp) error {
	if err := r.resolve(ctx, safePoint, false); err != nil {
		return err
	}
	if r.noGCStates {
		state, err := r.state(ctx)
		if err != nil {
			return err
		}
		// TiDB overwrites the published safe point also with a lower one, and clients may have read only that
		// (pkg/store/gcworker/gc_worker.go: saveSafePoint). This PD does not compare the GC safe point with it.
		if state.TxnSafePoint < safePoint {
			safePoint, r.report.BlockedBy = state.TxnSafePoint, "the safe point that a TiDB has published"
		}
	}
	request := ports.AdminRequest{Kind: ports.AdminAdvanceGCSafePoint, TS: safePoint}
	reply, _, err := r.admin.request(ctx, r.op, request)
	switch {
	case err != nil:
		return err
	case reply.Refusal == ports.AdminAccepted || reply.Refusal == ports.AdminRefusedDecreasing:
		r.report.SafePoint = max(safePoint, reply.New)
		return nil
	}
	return refusalError(r.op, &request, reply.Refusal)
}

// estimate reports what a collection would do.
func (r *gcRound) estimate(ctx context.Context, target ports.Timestamp, state *GCState) error {
	r.report.SafePoint = max(target, state.TxnSafePoint)
	for _, b := range state.Barriers {
		if b.TTL > 0 && b.TS < r.report.SafePoint {
			r.report.SafePoint, r.report.BlockedBy = max(b.TS, state.TxnSafePoint), b.Name
		}
	}
	return r.resolve(ctx, r.report.SafePoint, true)
}

const (
	// gcWorkers is the number of regions in which locks are resolved at a time (client-go: 8).
	gcWorkers = 8
	// gcRegions is the number of regions after which a collection tells how far it has come.
	gcRegions = 1000
)

// tell reports the progress of a collection that gets to a safe point.
func (r *gcRound) tell(p GCProgress, safePoint ports.Timestamp) {
	if r.settings.onProgress != nil && !r.settings.dryRun {
		p.Report = r.report
		p.Report.SafePoint = safePoint
		r.settings.onProgress(p)
	}
}

// resolve resolves, or only counts, the locks of all transactions that began before a timestamp. Keyspaces that have a
// safe point of their own are no exception: stores drop their versions by that of the cluster, too.
func (r *gcRound) resolve(ctx context.Context, before ports.Timestamp, count bool) error {
	attributes := r.admin.client.settings.attributes
	attributes.Priority = ports.PriorityLow
	progress, pool := GCProgress{Phase: GCResolving}, poolsOf(r.admin.client).clusterLocks
	r.tell(progress, before)
	for rest := []KeyRange{{}}; len(rest) > 0; {
		regions, locks, left, err := resolveRange(ctx, r.admin.client, r.op, pool, lock.RangeSpec{
			Range: rest[0], MaxTS: before - 1, All: true, Count: count, Workers: gcWorkers, Regions: gcRegions,
			Attributes: attributes,
		})
		progress.Regions += regions
		r.report.Locks += locks
		if err != nil {
			return err
		}
		if rest = append(left, rest[1:]...); len(rest) > 0 {
			r.tell(progress, before)
		}
	}
	return nil
}
