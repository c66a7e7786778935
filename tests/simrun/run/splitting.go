package run

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/adapters/sim/load"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/ports"
)

// The shape of a run beside that of a seed, in which regions split while the locks in them are being resolved.
const (
	// splittingSeeds is the distance of the seeds that have such a run beside their own.
	splittingSeeds = 8
	splittingTurns = 12
	splittingKeys  = 8
	// splittingDelay is the longest time from a request about locks to the split of its region: it may be on its way, or
	// answered.
	splittingDelay = 2 * time.Millisecond
	// foreignLife is how long the locks live, in milliseconds.
	foreignLife = 200
)

// splitting is such a run. In each turn a client of another kind locks some keys and dies, and the client under test
// removes the locks in one of several ways.
type splitting struct {
	*observer
	wrong []string
	// keys are those of the turn. splits counts the regions that were split while their locks were resolved.
	keys   [][]byte
	splits int
	// about: the client has just sent a request about locks.
	about bool
	// reported are the keys whose locks the client's reads have met. A read passes others without learning of them.
	reported map[string]bool
}

// Answered implements [sim.Monitor].
func (r *splitting) Answered(a *sim.Attempt, reply ports.Reply) {
	r.observer.Answered(a, reply)
	if read, ok := reply.(*ports.BatchGetReply); ok {
		for _, p := range read.Pairs {
			if p.Err != nil && p.Err.Kind == ports.KeyLocked {
				r.reported[string(p.Err.Lock.Key)] = true
			}
		}
	}
}

func (r *splitting) report(format string, args ...any) {
	r.wrong = append(r.wrong, "regions that split: "+fmt.Sprintf(format, args...))
}

// Submitted implements [sim.Monitor].
func (r *splitting) Submitted(a *sim.Attempt) {
	r.observer.Submitted(a)
	switch a.Request.(type) {
	case *ports.ResolveLockRequest, *ports.PessimisticRollbackRequest, *ports.ScanLockRequest,
		*ports.CheckTxnStatusRequest, *ports.CheckSecondaryLocksRequest:
		r.about = a.Client.Name() == "own"
	default:
	}
}

// split runs a world whose regions split whenever the client resolves locks.
func split(seed uint64, trace io.Writer, opts ...app.ClientOption) *splitting {
	r := &splitting{reported: map[string]bool{}}
	faults := sim.FaultsOf(sim.FaultTransfer, sim.FaultStalePD, sim.FaultLagPD)
	w, err := sim.New(sim.Config{Chooser: sim.NewSeeded(seed, faults), Faults: faults, Trace: trace})
	if err != nil {
		r.report("%v", err)
		return r
	}
	defer w.Close()
	r.observer = observe(w)
	w.Watch(r)
	db, _, err := embed.Tasks(w, "own", seed, opts...)
	if err != nil {
		r.report("%v", err)
		return r
	}
	done, client := false, w.Client("foreign")
	w.Go("turns", func(t *sim.Task) {
		for i := range splittingTurns {
			r.turn(&foreigner{world: w, client: client, task: t, ttl: foreignLife}, db, i)
		}
		done = true
	})
	for end := w.Now().Add(splittingTurns * load.CallTimeout); !done && w.Next() < end; {
		if w.Step(); r.about {
			r.about = false
			r.cut(w)
		}
	}
	if !done {
		r.report("a call has not come back")
	}
	r.wrong = slices.Concat(r.wrong, r.violations, r.invariants.Wrong(), r.rounds.Wrong())
	return r
}

// cut splits a region somewhere among the keys of the turn, perhaps.
func (r *splitting) cut(w *sim.World) {
	at, delay := w.Choose(sim.SiteWorkload, 2*splittingKeys), w.Choose(sim.SiteWorkload, 9)
	if at >= splittingKeys {
		return
	}
	bound := key.Codec{}.RegionKey(nil, r.keys[at])
	w.After(w.Now().Add(time.Duration(delay)*splittingDelay/8), func() {
		if w.Split(bound) {
			r.splits++
		}
	})
}

// turn leaves the locks of a transaction that may be committed, and lets the client remove them.
func (r *splitting) turn(f *foreigner, db *app.Client, n int) {
	r.keys = nil
	for i := range splittingKeys {
		r.keys = append(r.keys, fmt.Appendf(nil, "k%02d/%d", n, i))
	}
	w := f.world
	f.keys, f.began, f.start = r.keys, f.client.Now(), f.timestamp()
	size := uint64(splittingKeys)
	if w.Choose(sim.SiteWorkload, 2) == 0 {
		size = 1000 // so that locks are resolved by region
	}
	for _, k := range f.keys {
		f.send(k, &ports.PrewriteRequest{
			Mutations: []ports.Mutation{{Key: k, Value: []byte("v")}}, Primary: f.keys[0], StartTS: f.start,
			TTL: f.ttl + f.age(), TxnSize: size, MinCommitTS: f.start + 1,
		})
	}
	committed := w.Choose(sim.SiteWorkload, 2) == 0
	if committed {
		f.send(f.keys[0], &ports.CommitRequest{
			Keys: f.keys[:1], Primary: f.keys[0], StartTS: f.start, CommitTS: f.timestamp(), IsPrimary: true,
		})
	}
	f.task.Sleep((foreignLife + 10) * time.Millisecond)
	ctx, cancel := embed.Context(w, load.CallTimeout)
	defer cancel()
	how := w.Choose(sim.SiteWorkload, 4)
	if err := r.remove(ctx, db, how); err != nil {
		r.report("a call failed: %v", err)
		return
	}
	if how == 0 {
		f.task.Sleep(time.Second) // locks that a reader may pass are removed in the background
	}
	due := func(k []byte) bool { return how != 0 || r.reported[string(k)] }
	if !slices.ContainsFunc(r.keys, due) {
		r.report("a read has met no lock")
	}
	for _, l := range w.Locks() {
		if l.StartTS == f.start && due(l.Key) {
			r.report("way %d leaves the lock of %d on %q", how, l.StartTS, l.Key)
		}
	}
	for _, k := range r.keys {
		if v := w.Versions(k); how < 2 && due(k) && committed != (len(v) > 0 && !v[0].Deleted) {
			r.report("%q has %d versions, committed: %t", k, len(v), committed)
		}
	}
}

// remove gets the locks out of the way.
func (r *splitting) remove(ctx context.Context, db *app.Client, how int) error {
	switch how {
	case 0:
		return db.View(ctx, func(ctx context.Context, s *app.Snapshot) error {
			_, err := s.BatchGet(ctx, r.keys)
			return err
		})
	case 1:
		now, err := db.Timestamp(ctx)
		if err != nil {
			return err
		}
		bounds := app.KeyRange{Start: r.keys[0], End: append(bytes.Clone(r.keys[splittingKeys-1]), 0)}
		_, err = db.Admin().ResolveLocks(ctx, bounds, now)
		return err
	case 2:
		return db.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
			_, err := tx.Lock(ctx, r.keys)
			return err
		}, app.Pessimistic())
	}
	return db.Update(ctx, func(_ context.Context, tx *app.Txn) error {
		for _, k := range r.keys {
			if err := tx.Put(k, []byte("own")); err != nil {
				return err
			}
		}
		return nil
	})
}
