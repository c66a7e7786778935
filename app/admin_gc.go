package app

import (
	"context"
	"errors"
	"slices"
	"time"
	"unicode/utf8"

	"github.com/tikvx/tikvx/app/internal/lifetime"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/internal/retrylog"
	"github.com/tikvx/tikvx/ports"
)

// GC runs one round of garbage collection: it lets stores drop the versions that no snapshot younger than keep can see.
// A cluster without TiDB has no other GC, so its disks would fill up. [Admin.ServeGC] runs rounds continuously.
//
// GC keeps every version that a younger snapshot can see. Unless a barrier holds GC back, snapshots older than keep
// then fail with [ErrTooOld]. GC resolves the locks of older transactions: it rolls back those that have not committed,
// and changes no transaction's outcome.
//
// A round takes at least 100 seconds, because clients may cache the previous safe point for 90 seconds, and up to five
// minutes if keep is less than 200 seconds. Only ctx limits the call's duration. Rounds may run concurrently, and may
// be cancelled or repeated at any time. A round scans the locks of every region, eight regions at a time unless
// [Admin.WithParallel] is set.
//
// # PD 8.5
//
// On PD 8.5 the call publishes the safe point in PD's etcd, as TiDB does. It fails with [ErrUnsupported] if it may not
// write there. Global barriers and the GC of one keyspace fail with ErrUnsupported too. GC barriers are stored as PD's
// service safe points, which BR and TiCDC also use.
//
// You can upgrade PD at any time; a running GC round then starts over. After you have downgraded all PD members from a
// build of PD's master branch, delete the etcd key "/pd/<cluster id>/gc/gc_state_revision". While that key exists, GC
// assumes the newer PD, and cannot publish its safe point.
func (a *Admin) GC(ctx context.Context, keep time.Duration, opts ...GCOption) (_ GCReport, err error) {
	const op = "GC"
	defer a.client.observe(&ctx, &err, op, 0, nil).end(&err)
	r := a.newGCRound(op, keep, opts)
	if err := r.check(ctx); err != nil {
		return GCReport{}, err
	}
	err = r.run(ctx)
	return r.report, err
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

// ServeGC runs rounds of [Admin.GC] until ctx ends or the client is closed. It returns the context's error, or the
// reason why it could not start. Later errors are logged, and the round is retried. Any number of processes may run it
// on one cluster. They stagger their rounds, so that each round normally runs in only one of them. If that process
// crashes, another takes over.
func (a *Admin) ServeGC(ctx context.Context, keep time.Duration, opts ...GCOption) error {
	const op = "serve GC"
	a.client.noteTimestampUse("Admin.ServeGC")
	r := a.newGCRound(op, keep, opts)
	r.log, r.admin.timeout = a.client.driver.RetryLog(), retrylog.Interval
	interval := r.settings.interval
	switch {
	case r.settings.dryRun:
		return misuse(op, "DryRun", "ServeGC does not take this option; omit it, or call GC for one round")
	case r.settings.hasUpTo:
		return misuse(op, "UpTo", "ServeGC does not take this option; omit it, or call GC for one round")
	case interval < 0:
		return misuse(op, "Every", "must not be negative")
	case interval == 0:
		interval = min(keep, defaultGCInterval)
	}
	switch err := r.check(ctx); {
	case err == nil:
	case !errors.Is(err, ErrUnavailable):
		return err
	case ctx.Err() == nil:
		r.log.Failed(ctx, gcFails, err)
	}
	c := a.client
	random, backoff, last := sm.NewRand(c.driver.Draw()), minGCBackoff, ports.Instant(0)
	for unfinished := false; ; {
		r.report = GCReport{}
		var err error
		// Retry an unfinished round at once. It may have advanced the safe point, so no round would be due.
		if !unfinished {
			err = r.waitUntilDue(ctx, interval, last, &random)
		}
		if err == nil {
			last = c.driver.Now()
			err = r.check(ctx)
		}
		if err == nil {
			err = r.run(ctx)
			unfinished = err != nil
			c.notifyWork(ctx, ports.Background{
				Job: "collect garbage", Items: r.report.Locks, Elapsed: c.driver.Now().Sub(last), Err: err,
			})
		}
		if err != nil && (ctx.Err() != nil || errors.Is(err, ErrClosed)) {
			return err
		}
		if r.settings.onRound != nil {
			r.settings.onRound(r.report, err)
			c.driver.AwaitTurn()
		}
		if r.failure = err; err == nil {
			backoff = minGCBackoff
			r.log.Succeeded()
			continue
		}
		r.warn(ctx)
		if err := r.await(ctx, backoff); err != nil {
			return driverError(ctx, op, Unknown, err)
		}
		if !unfinished {
			r.failure = nil // the next round may not be due for long
		}
		backoff = min(2*backoff, maxGCBackoff)
	}
}

// GCOption configures [Admin.GC] and [Admin.ServeGC].
type GCOption interface{ applyGC(*gcSettings) }

type gcSettings struct {
	dryRun, besideTiDB bool
	interval           time.Duration
	onRound            func(GCReport, error)
	onProgress         func(GCProgress)
	ownKeyspace        bool
	// upTo is the highest safe point that a round may set. It is the maximum timestamp unless hasUpTo is set.
	upTo    ports.Timestamp
	hasUpTo bool
}

type gcOption func(*gcSettings)

func (o gcOption) applyGC(s *gcSettings) { o(s) }

// DryRun makes [Admin.GC] change nothing. The report has the safe point that GC would reach, the barrier that would
// block it, and the number of locks that it would resolve.
func DryRun() GCOption { return gcOption(func(s *gcSettings) { s.dryRun = true }) }

// UpTo keeps [Admin.GC] from advancing a safe point beyond safePoint. With this option keep may be 0, which makes
// safePoint the round's target. A timestamp that PD has not reached causes [ErrMisuse]. Safe points never decrease, so
// the report has a greater safe point if an earlier round has passed safePoint.
func UpTo(safePoint ports.Timestamp) GCOption {
	return gcOption(func(s *gcSettings) { s.upTo, s.hasUpTo = safePoint, true })
}

// OwnKeyspace makes [Admin.GC] and [Admin.ServeGC] advance the safe points of the client's keyspace instead of the
// cluster's, and resolve only that keyspace's locks. Older snapshots of the keyspace then fail with [ErrTooOld]. TiKV
// drops versions only by the cluster's safe point, so the cluster still needs its own GC to free space, and a keep
// longer than that of the cluster's GC preserves nothing.
//
// The cluster's GC can remove versions that the keyspace's own safe point or barriers still protect. This client
// therefore checks reads against both safe points, and sets its barriers in both the keyspace and the cluster.
//
// The keyspace must have keyspace-level GC (OwnGC in [Keyspace]; in PD, gc_management_type = "keyspace_level"), or the
// call fails with [ErrRejected]. It fails with [ErrMisuse] without [WithKeyspace], and with [ErrUnsupported] on PD 8.5.
// Only next-generation builds of PD create such keyspaces. A classic build creates none and converts none, but serves
// those that it has inherited.
func OwnKeyspace() GCOption { return gcOption(func(s *gcSettings) { s.ownKeyspace = true }) }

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
	names := [...]string{GCWaiting: "waiting for all clients", GCResolving: "resolving locks"}
	return names[min(p, GCResolving)]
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

// GCState holds a cluster's safe points and GC barriers.
type GCState struct {
	// TxnSafePoint is the oldest readable timestamp. SafePoint is the GC safe point: stores drop the versions that no
	// snapshot at or after it can see.
	TxnSafePoint, SafePoint ports.Timestamp
	// Barriers hold back both safe points. An expired barrier has a TTL of 0.
	Barriers []Barrier
	// Global repeats the global barriers ([Admin.StartGlobalBarrier]), which are the last ones in Barriers.
	Global []Barrier
}

// GCState returns the cluster's safe points, and the barriers that hold them back.
func (a *Admin) GCState(ctx context.Context) (_ GCState, err error) {
	const op = "GC state"
	defer a.client.observe(&ctx, &err, op, 0, nil).end(&err)
	return a.gcState(ctx, op)
}

// Barrier is a GC barrier: it keeps the GC safe point from passing TS until TTL expires.
type Barrier = ports.Barrier

// Forever is the TTL of a barrier that never expires.
const Forever = ports.Forever

// SetBarrier creates a GC barrier, or replaces the barrier with the same name. Names are shared by all users of the
// cluster. Until the barrier expires or is deleted, GC keeps all versions that snapshots at TS or later can see, even
// if the client exits. A barrier exactly at a transaction's start timestamp protects its reads, but its commit can
// fail; see [HoldGC]. The call fails with [ErrTooOld] if GC has already passed TS. If the client's keyspace has
// keyspace-level GC, the barrier is also set for the keyspace, and only a client of that keyspace can delete it there.
//
// If TS is the saved position of a watch, ErrTooOld means that the position has expired. A watch from a newer timestamp
// would skip changes, so start over from a new snapshot.
//
// On PD 8.5 a barrier is a service safe point. Its name is a path: no part between slashes may be empty, "." or "..". A
// collector that ignores service safe points, such as client-go's, can pass the barrier. If such a collector has
// already passed TS, the call also deletes the previous barrier with this name. After a barrier that held back TiDB's
// GC is deleted, PD 8.5 can reject a TS that is still readable, so set the next barrier before you delete the previous
// barrier.
//
// Each barrier adds work to GC, and very many barriers stop it. A service needs only one, at its oldest read timestamp.
func (a *Admin) SetBarrier(ctx context.Context, b Barrier) (err error) {
	const op = "set barrier"
	defer a.client.observe(&ctx, &err, op, 0, nil).end(&err)
	return a.setBarrier(ctx, op, ports.AdminSetBarrier, b)
}

// checkBarrier checks the name and the TTL of a barrier.
func checkBarrier(op, name string, ttl time.Duration) error {
	switch {
	case name == "":
		return misuse(op, "name", "empty")
	case !utf8.ValidString(name): // PD stores the name as JSON, and would list an altered name
		return misuse(op, "name", "not UTF-8")
	case ttl <= 0:
		return misuse(op, "TTL", "must be positive")
	case lifetime.Problem(ttl) != "":
		return misuse(op, "TTL", lifetime.Problem(ttl))
	}
	return nil
}

func (a *Admin) setBarrier(ctx context.Context, op string, kind ports.AdminKind, b Barrier) error {
	if err := checkBarrier(op, b.Name, b.TTL); err != nil {
		return err
	}
	if !b.TS.Readable() || b.TS == ports.MaxTimestamp {
		return misuse(op, "timestamp", invalidTimestampText)
	}
	_, err := a.callPD(ctx, op, ports.AdminRequest{Kind: kind, Name: b.Name, TS: b.TS, TTL: b.TTL})
	return err
}

// DeleteBarrier removes a GC barrier. It succeeds if no barrier has this name.
func (a *Admin) DeleteBarrier(ctx context.Context, name string) (err error) {
	const op = "delete barrier"
	defer a.client.observe(&ctx, &err, op, 0, nil).end(&err)
	return a.deleteBarrier(ctx, op, ports.AdminDeleteBarrier, name)
}

func (a *Admin) deleteBarrier(ctx context.Context, op string, kind ports.AdminKind, name string) error {
	if name == "" {
		return misuse(op, "name", "empty")
	}
	_, err := a.callPD(ctx, op, ports.AdminRequest{Kind: kind, Name: name})
	return err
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
	barriers := slices.Concat(slices.DeleteFunc(slices.Clone(s.Barriers), isFlashbackRecord), s.Global)
	return GCState{
		TxnSafePoint: s.TxnSafePoint, SafePoint: s.GCSafePoint, Barriers: barriers, Global: slices.Clone(s.Global),
	}
}

func gcSettingsOf(opts []GCOption) gcSettings {
	s := gcSettings{upTo: ports.MaxTimestamp}
	for _, o := range opts {
		if o != nil {
			o.applyGC(&s)
		}
	}
	return s
}
