package app

import (
	"context"
	"slices"
	"time"

	"github.com/tikvx/tikvx/ports"
)

// GCOption configures [Admin.GC] and [Admin.ServeGC].
type GCOption interface{ applyGC(*gcSettings) }

type gcSettings struct {
	dryRun, besideTiDB bool
	interval           time.Duration
	onRound            func(GCReport, error)
	onProgress         func(GCProgress)
}

type gcOption func(*gcSettings)

func (o gcOption) applyGC(s *gcSettings) { o(s) }

// DryRun makes [Admin.GC] change nothing. The report has the safe point that GC would reach, the barrier that would
// block it, and the number of locks that it would resolve.
func DryRun() GCOption { return gcOption(func(s *gcSettings) { s.dryRun = true }) }

// Every sets the interval between rounds of [Admin.ServeGC]. The default is the keep duration, but at most ten minutes.
func Every(d time.Duration) GCOption { return gcOption(func(s *gcSettings) { s.interval = d }) }

// BesideTiDB allows GC on a cluster that TiDB also uses, or where the client cannot rule that out. TiDB runs its own
// GC, and its users rely on its GC life time. The oldest transaction that a TiDB server has reported holds GC back.
func BesideTiDB() GCOption { return gcOption(func(s *gcSettings) { s.besideTiDB = true }) }

// OnRound makes [Admin.ServeGC] call fn after each round, with the round's report and error. A failed round is retried.
// The next round waits until fn returns.
func OnRound(fn func(GCReport, error)) GCOption {
	return gcOption(func(s *gcSettings) { s.onRound = fn })
}

// GCPhase is a phase of a GC round.
type GCPhase uint8

// The phases of a GC round. A dry run, or a round with nothing to collect, reports no phases.
const (
	// GCWaiting means that the txn safe point has advanced, so older snapshots are rejected, and that GC waits until all
	// clients have seen it.
	GCWaiting GCPhase = iota
	// GCResolving means that GC resolves the locks of older transactions, region by region. Afterwards the stores drop old
	// versions.
	GCResolving
)

// String describes the phase.
func (p GCPhase) String() string {
	if p == GCWaiting {
		return "waiting for all clients"
	}
	return "resolving locks"
}

// GCProgress is the progress of a GC round.
type GCProgress struct {
	Phase GCPhase
	// Wait is the duration of the phase, or 0 if it is unknown.
	Wait time.Duration
	// Regions is the number of regions whose locks are resolved.
	Regions int
	// Report holds the results so far. Its SafePoint is the round's target.
	Report GCReport
}

// OnGCProgress makes [Admin.GC] and [Admin.ServeGC] call fn when a phase begins, and after every thousand regions. GC
// waits until fn returns.
func OnGCProgress(fn func(GCProgress)) GCOption {
	return gcOption(func(s *gcSettings) { s.onProgress = fn })
}

// GCReport is the result of a GC round.
type GCReport struct {
	// SafePoint is the new GC safe point. Stores drop the versions that no snapshot at or after it can see.
	SafePoint ports.Timestamp
	// BlockedBy describes what held the safe point back, such as a backup's barrier. It is empty if the target was
	// reached.
	BlockedBy string
	// Locks is the number of locks that were resolved.
	Locks int
}

// GCState holds a cluster's safe points and GC barriers.
type GCState struct {
	// TxnSafePoint is the oldest readable timestamp. SafePoint is the GC safe point: stores drop the versions that no
	// snapshot at or after it can see.
	TxnSafePoint, SafePoint ports.Timestamp
	// Barriers hold back both safe points. An expired barrier has a TTL of 0.
	Barriers []Barrier
}

// GCState returns the cluster's safe points, and the barriers that hold them back.
func (a *Admin) GCState(ctx context.Context) (_ GCState, err error) {
	const op = "GC state"
	defer a.client.observe(&ctx, &err, op, 0, nil).end(&err)
	return a.gcState(ctx, op)
}

// queryGCState queries PD for the cluster's GC state, including barriers.
func (a *Admin) queryGCState(ctx context.Context, op string) (*ports.AdminReply, error) {
	return a.callPD(ctx, op, ports.AdminRequest{Kind: ports.AdminGCState, Barriers: true})
}

func (a *Admin) gcState(ctx context.Context, op string) (GCState, error) {
	r, err := a.queryGCState(ctx, op)
	if err != nil {
		return GCState{}, err
	}
	return gcStateOf(&r.GC), nil
}

func gcStateOf(s *ports.GCState) GCState {
	return GCState{TxnSafePoint: s.TxnSafePoint, SafePoint: s.GCSafePoint, Barriers: slices.Concat(s.Barriers, s.Global)}
}

// GC runs one round of garbage collection: it lets stores drop the versions that no snapshot younger than keep can see.
// A cluster without TiDB has no other GC, so its disks would fill up. [Admin.ServeGC] runs rounds continuously.
//
// Unless a barrier holds GC back, snapshots older than keep then fail with [ErrTooOld], and older transactions are
// rolled back. A round takes at least 100 seconds, because clients may cache the previous safe point for 90 seconds,
// and up to five minutes if keep is less than 200 seconds. Only ctx limits the call's duration. Rounds may run
// concurrently, and may be cancelled or repeated at any time.
//
// On PD 8.5 the call publishes the safe point in PD's etcd, as TiDB does. It fails with [ErrUnsupported] if it may not
// write there.
func (a *Admin) GC(ctx context.Context, keep time.Duration, opts ...GCOption) (_ GCReport, err error) {
	const op = "GC"
	defer a.client.observe(&ctx, &err, op, 0, nil).end(&err)
	r := gcRound{admin: a, op: op, keep: keep, settings: gcSettingsOf(opts)}
	if err := r.check(ctx); err != nil {
		return GCReport{}, err
	}
	err = r.run(ctx)
	return r.report, err
}

func gcSettingsOf(opts []GCOption) gcSettings {
	var s gcSettings
	for _, o := range opts {
		if o != nil {
			o.applyGC(&s)
		}
	}
	return s
}
