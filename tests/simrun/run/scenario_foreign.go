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

// Parameters of the foreign client scenario, in which a client of another implementation abandons transactions in every
// state.
const (
	foreignTime  = 20 * time.Second
	foreignUsers = 2
	// One seed in foreignSeeds also runs this scenario.
	foreignSeeds = 4
)

// foreignFaults are faults that lose no response, so every call can resolve the locks that it meets.
var foreignFaults = sim.FaultsOf(sim.FaultDuplicate, sim.FaultLateDuplicate, sim.FaultSplit, sim.FaultTransfer,
	sim.FaultOracleGap, sim.FaultOracleSlow)

// groups are sets of keys that span several regions. Every transaction writes the same value to all keys of a group, so
// every snapshot must show equal values.
var groups = [][][]byte{
	{[]byte("a1"), []byte("a2"), []byte("n1"), []byte("z1")}, {[]byte("a3"), []byte("n2"), []byte("n3"), []byte("z2")},
}

// foreignScenario holds the results of the foreign client scenario.
type foreignScenario struct {
	violations []string
	// abandoned counts the transactions of each kind that the foreign client left unfinished.
	abandoned [numForeignKinds]uint64
}

func (r *foreignScenario) report(format string, args ...any) {
	r.violations = append(r.violations, "foreign transactions: "+fmt.Sprintf(format, args...))
}

// runForeignScenario runs the client under test and a foreign client on the same keys.
func runForeignScenario(seed uint64, trace io.Writer, opts ...app.ClientOption) *foreignScenario {
	r := &foreignScenario{}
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
			r.access(w, db, groups[w.Choose(sim.SiteWorkload, len(groups))])
			t.Sleep(time.Duration(w.Choose(sim.SiteWorkload, 50)) * time.Millisecond)
		})
	}
	client := w.Client("foreign")
	foreign := func(t *sim.Task) {
		f := &foreignClient{
			world: w, client: client, task: t, keys: slices.Clone(groups[w.Choose(sim.SiteWorkload, len(groups))]),
			ttl: uint64([]int{1, 300, 1000}[w.Choose(sim.SiteWorkload, 3)]),
		}
		if kind, left := f.runTxn(); left {
			r.abandoned[kind]++
		}
		t.Sleep(time.Duration(w.Choose(sim.SiteWorkload, 20)) * 200 * time.Millisecond)
	}
	during("foreign", foreign)
	if w.Run(end.Add(2*load.CallTimeout), func() bool { return running == 0 }); running > 0 {
		r.report("a call has not returned")
		return r
	}
	if w.Heal(); seed/foreignSeeds%3 == 0 {
		r.runGC(w, db, foreign)
	}
	r.settle(w, db)
	for _, wrong := range slices.Concat(o.violations, o.invariants.Wrong(), o.invariants.AtRest()) {
		r.report("%s", wrong)
	}
	return r
}

// access reads a group in one of several ways, or writes it. The call must succeed, because only locks can block it,
// and their TTLs expire.
func (r *foreignScenario) access(w *sim.World, db *app.Client, group [][]byte) {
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
	r.checkAtomic(ctx, snap, group, how)
}

// checkAtomic reads a group and checks that its keys all have the same value or are all absent.
func (r *foreignScenario) checkAtomic(ctx context.Context, snap *app.Snapshot, group [][]byte, how int) {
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

// runGC runs GC while abandoned foreign transactions hold locks and the client keeps reading and writing one group.
func (r *foreignScenario) runGC(w *sim.World, db *app.Client, foreign func(*sim.Task)) {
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
			r.access(w, db, groups[0])
		}
	})
	if !w.Run(w.Now().Add(time.Hour), user.Done) {
		r.report("a collection has not returned")
	}
}

// settle reads all groups until the only remaining locks are those that do not block readers.
func (r *foreignScenario) settle(w *sim.World, db *app.Client) {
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
					r.checkAtomic(ctx, snap, group, w.Choose(sim.SiteWorkload, 3))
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
		r.report("a read has not returned")
	}
}
