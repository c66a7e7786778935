package app

import (
	"context"
	"slices"
	"time"

	"github.com/tikvx/tikvx/ports"
)

// GCOption shapes a garbage collection.
type GCOption interface{ applyGC(*gcSettings) }

type gcSettings struct {
	dryRun, besideTiDB bool
	every              time.Duration
	onRound            func(GCReport, error)
	onProgress         func(GCProgress)
}

type gcOption func(*gcSettings)

func (o gcOption) applyGC(s *gcSettings) { o(s) }

// DryRun has [Admin.GC] change nothing: the report says how far it would have come, what holds it back, and how many
// locks it would have resolved.
func DryRun() GCOption { return gcOption(func(s *gcSettings) { s.dryRun = true }) }

// Every sets the time between two rounds of [Admin.ServeGC]. The default is the time for which garbage is kept, ten
// minutes at most.
func Every(d time.Duration) GCOption { return gcOption(func(s *gcSettings) { s.every = d }) }

// BesideTiDB lets a collection run although a TiDB uses the cluster, or although that cannot be found out. TiDB
// collects the garbage of its cluster by itself, and its users rely on the time for which it keeps old data. The
// oldest transaction that a TiDB has reported holds the collection back.
func BesideTiDB() GCOption { return gcOption(func(s *gcSettings) { s.besideTiDB = true }) }

// OnRound has [Admin.ServeGC] call fn after each round, with what the round has done, or with the error after which
// another one follows. The rounds wait for fn.
func OnRound(fn func(GCReport, error)) GCOption {
	return gcOption(func(s *gcSettings) { s.onRound = fn })
}

// GCPhase is a part of a garbage collection.
type GCPhase uint8

// The phases of a collection that changes something. One that finds nothing to collect has none.
const (
	// GCWaiting: older snapshots are refused from now on, and the collection waits until all clients know that.
	GCWaiting GCPhase = iota
	// GCResolving: the locks of older transactions are removed, region by region. Then stores drop old versions.
	GCResolving
)

// String returns what a collection does in the phase.
func (p GCPhase) String() string {
	if p == GCWaiting {
		return "waiting for all clients"
	}
	return "resolving locks"
}

// GCProgress is how far a collection has come.
type GCProgress struct {
	Phase GCPhase
	// Wait is how long the phase takes, 0 if that is not known.
	Wait time.Duration
	// Regions is the number of regions whose locks are resolved.
	Regions int
	// Report is what the collection will have done when it ends here. SafePoint is the one that it will get to.
	Report GCReport
}

// OnGCProgress has [Admin.GC] and [Admin.ServeGC] call fn when a phase begins, and after each thousand regions. The
// collection waits for fn.
func OnGCProgress(fn func(GCProgress)) GCOption {
	return gcOption(func(s *gcSettings) { s.onProgress = fn })
}

// GCReport says what a garbage collection has done.
type GCReport struct {
	// SafePoint is the new safe point: stores drop the versions that no snapshot at it or later sees.
	SafePoint ports.Timestamp
	// BlockedBy describes what kept the safe point from getting further, as the barrier of a backup. Empty if nothing
	// did.
	BlockedBy string
	// Locks is the number of locks that were met and resolved.
	Locks int
}

// GCState says how far the garbage of a cluster is collected.
type GCState struct {
	// Snapshots at TxnSafePoint and later can be read. Stores drop what no snapshot at SafePoint or later sees.
	TxnSafePoint, SafePoint ports.Timestamp
	// Barriers keep both from passing them. Expired ones have no TTL.
	Barriers []Barrier
}

// GCState returns how far garbage is collected, and who holds that back.
func (a *Admin) GCState(ctx context.Context) (_ GCState, err error) {
	const op = "GC state"
	defer a.client.observe(&ctx, &err, op, 0, nil).end(&err)
	return a.gcState(ctx, op)
}

// askGCState asks PD for the GC state of the cluster with its barriers.
func (a *Admin) askGCState(ctx context.Context, op string) (*ports.AdminReply, error) {
	return a.ask(ctx, op, ports.AdminRequest{Kind: ports.AdminGCState, Barriers: true})
}

func (a *Admin) gcState(ctx context.Context, op string) (GCState, error) {
	r, err := a.askGCState(ctx, op)
	if err != nil {
		return GCState{}, err
	}
	return gcStateOf(&r.GC), nil
}

func gcStateOf(s *ports.GCState) GCState {
	return GCState{TxnSafePoint: s.TxnSafePoint, SafePoint: s.GCSafePoint, Barriers: slices.Concat(s.Barriers, s.Global)}
}

// GC collects garbage once: it lets stores drop the versions that no snapshot of the last keep sees. In a cluster
// without TiDB nothing else does that, and disks fill up; [Admin.ServeGC] does it for as long as a program runs.
//
// Snapshots that are older than keep end with [ErrTooOld], unless a barrier holds the collection back, and transactions
// that began earlier are rolled back. A collection takes 100 seconds at least, since clients may rely on an older safe
// point for 90, and up to five minutes if keep is less than 200 seconds. It has no time limit but that of ctx. It may
// run beside another one, and may be ended or repeated at any time.
//
// On PD 8.5 it publishes the safe point in PD's etcd, as TiDB does, and is [ErrUnsupported] if it may not write there.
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
