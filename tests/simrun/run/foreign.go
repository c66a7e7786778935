package run

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/adapters/sim/load"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// The shape of a run beside that of a seed, in which clients of another kind leave transactions in every state.
const (
	foreignTime  = 20 * time.Second
	foreignUsers = 2
	// foreignSeeds is the distance of the seeds that have such a run beside their own.
	foreignSeeds = 4
)

// foreignFaults cost no call its answer: whatever a transaction has left, its locks end.
var foreignFaults = sim.FaultsOf(sim.FaultDuplicate, sim.FaultLateDuplicate, sim.FaultSplit, sim.FaultTransfer,
	sim.FaultOracleGap, sim.FaultOracleSlow)

// groups are sets of keys in several regions. Every transaction writes one value to all keys of a group, so that each
// snapshot shows it as a whole.
var groups = [][][]byte{
	{[]byte("a1"), []byte("a2"), []byte("n1"), []byte("z1")}, {[]byte("a3"), []byte("n2"), []byte("n3"), []byte("z2")},
}

// mixture is what such a run came to.
type mixture struct {
	wrong []string
	// left counts the transactions of each kind that stopped before they had ended.
	left [numForeignKinds]uint64
}

func (r *mixture) report(format string, args ...any) {
	r.wrong = append(r.wrong, "foreign transactions: "+fmt.Sprintf(format, args...))
}

// mix runs a world with clients of both kinds.
func mix(seed uint64, trace io.Writer, opts ...app.ClientOption) *mixture {
	r := &mixture{}
	chooser := sim.NewSwarm(seed, foreignFaults)
	w, err := sim.New(sim.Config{
		Chooser: chooser, Faults: chooser.Faults(), Splits: [][]byte{[]byte("m"), []byte("x")}, Trace: trace,
	})
	if err != nil {
		r.report("%v", err)
		return r
	}
	defer w.Close()
	o := observe(w)
	if seed/foreignSeeds%2 == 1 {
		opts = append(opts, app.FastCommits())
	}
	db, _, err := embed.Tasks(w, "own", seed, opts...)
	if err != nil {
		r.report("%v", err)
		return r
	}
	end, running := w.Now().Add(foreignTime), 0
	during := func(name string, step func(*sim.Task)) {
		running++
		w.Go(name, func(t *sim.Task) {
			for w.Now() < end {
				step(t)
			}
			running--
		})
	}
	for i := range foreignUsers {
		during(fmt.Sprint("own", i), func(t *sim.Task) {
			r.use(w, db, groups[w.Choose(sim.SiteWorkload, len(groups))])
			t.Sleep(time.Duration(w.Choose(sim.SiteWorkload, 50)) * time.Millisecond)
		})
	}
	client := w.Client("foreign")
	foreign := func(t *sim.Task) {
		f := &foreigner{
			world: w, client: client, task: t, keys: slices.Clone(groups[w.Choose(sim.SiteWorkload, len(groups))]),
			ttl: uint64([]int{1, 300, 1000}[w.Choose(sim.SiteWorkload, 3)]),
		}
		if kind, left := f.transact(); left {
			r.left[kind]++
		}
		t.Sleep(time.Duration(w.Choose(sim.SiteWorkload, 20)) * 200 * time.Millisecond)
	}
	during("foreign", foreign)
	if w.Run(end.Add(2*load.CallTimeout), func() bool { return running == 0 }); running > 0 {
		r.report("a call has not come back")
		return r
	}
	if w.Heal(); seed/foreignSeeds%3 == 0 {
		r.collect(w, db, foreign)
	}
	r.settle(w, db)
	for _, wrong := range slices.Concat(o.violations, o.invariants.Wrong(), o.invariants.AtRest()) {
		r.report("%s", wrong)
	}
	return r
}

// use reads a group in one of several ways, or writes it. Nothing is in the way but locks, whose lives end.
func (r *mixture) use(w *sim.World, db *app.Client, group [][]byte) {
	ctx, cancel := embed.Context(w, load.CallTimeout)
	defer cancel()
	how := w.Choose(sim.SiteWorkload, 5)
	if how >= 3 {
		opts := []app.TxnOption{app.Pessimistic()}
		value := fmt.Append(nil, "own", w.Now())
		err := db.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
			if _, err := tx.BatchGet(ctx, group); err != nil {
				return err
			}
			for _, k := range group {
				if err := tx.Put(k, value); err != nil {
					return err
				}
			}
			return nil
		}, opts[:how-3]...)
		if err != nil {
			r.report("a write failed: %v", err)
		}
		return
	}
	snap, err := db.Snapshot(ctx)
	if err != nil {
		r.report("no timestamp: %v", err)
		return
	}
	r.same(ctx, snap, group, how)
}

// same reads a group, whose keys must all have the same value or none.
func (r *mixture) same(ctx context.Context, snap *app.Snapshot, group [][]byte, how int) {
	found, n := map[string]int{}, 0
	add := func(value []byte) { found[string(value)], n = found[string(value)]+1, n+1 }
	switch how {
	case 0:
		pairs, err := snap.BatchGet(ctx, group)
		if err != nil {
			r.report("a batch get failed: %v", err)
			return
		}
		for _, kv := range pairs {
			add(kv.Value)
		}
	case 1:
		for _, k := range group {
			value, err := snap.Get(ctx, k)
			if err != nil && !errors.Is(err, app.ErrNotFound) {
				r.report("a get failed: %v", err)
				return
			}
			if err == nil {
				add(value)
			}
		}
	default:
		for kv, err := range snap.Scan(ctx) {
			if err != nil {
				r.report("a scan failed: %v", err)
				return
			}
			if slices.ContainsFunc(group, func(k []byte) bool { return string(k) == string(kv.Key) }) {
				add(kv.Value)
			}
		}
	}
	if len(found) > 1 || n != 0 && n != len(group) {
		r.report("at %d a transaction is there in part: %v", snap.TS(), found)
	}
}

// collect lets the client collect garbage while dead foreign transactions have locks, and while it goes on reading and
// writing one group.
func (r *mixture) collect(w *sim.World, db *app.Client, foreign func(*sim.Task)) {
	collector := w.Go("collector", func(t *sim.Task) {
		for range 3 {
			foreign(t)
		}
		t.Sleep(time.Minute + time.Second)
		report, err := db.Admin().GC(context.Background(), time.Minute)
		if err != nil {
			r.report("no garbage was collected: %v", err)
		}
		if slices.ContainsFunc(w.Locks(), func(l ports.Lock) bool { return l.StartTS < report.SafePoint }) {
			r.report("a lock is older than the safe point")
		}
		w.Compact()
	})
	user := w.Go("user", func(t *sim.Task) {
		for ; !collector.Done(); t.Sleep(5 * time.Second) {
			r.use(w, db, groups[0])
		}
	})
	if !w.Run(w.Now().Add(time.Hour), user.Done) {
		r.report("a collection has not come back")
	}
}

// settle reads everything until no lock is left but those that block no reader.
func (r *mixture) settle(w *sim.World, db *app.Client) {
	left := func() int {
		return slices.IndexFunc(w.Locks(), func(l ports.Lock) bool {
			return !l.Pessimistic() && l.Kind != ports.KindLock && len(l.Shared) == 0
		})
	}
	done := false
	w.Go("settle", func(t *sim.Task) {
		for range 10 {
			ctx, cancel := embed.Context(w, load.CallTimeout)
			if snap, err := db.Snapshot(ctx); err == nil {
				for _, group := range groups {
					r.same(ctx, snap, group, w.Choose(sim.SiteWorkload, 3))
				}
			}
			cancel()
			if t.Sleep(time.Second); left() < 0 {
				break
			}
		}
		if i := left(); i >= 0 {
			l := w.Locks()[i]
			r.report("the lock of %d on %q is still there", l.StartTS, l.Key)
		}
		done = true
	})
	if w.Run(w.Now().Add(10*load.CallTimeout), func() bool { return done }); !done {
		r.report("a read has not come back")
	}
}
