package run

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/adapters/sim/load"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// burden is a condition that lasts. Some calls cannot succeed meanwhile, or have much to do, but what the client has in
// use must not grow.
type burden uint8

const (
	// silentStatus: a key is locked, and no store answers what became of the transaction.
	silentStatus burden = iota
	// stayingLock: the transaction of a lock is rolled back, and the lock cannot be removed.
	stayingLock
	// unknownRegion: PD does not return the region of a key.
	unknownRegion
	// refusedWrites: no store has space for writes.
	refusedWrites
	// emptyRegions: hundreds of regions without data are in front of those that a scan looks for.
	emptyRegions
	// ownDeletions: a transaction has deleted everything in front of the pair that it scans for.
	ownDeletions
	numBurdens
)

var burdenNames = [numBurdens]string{
	"a lock of a transaction without a status", "a lock that cannot be removed", "a region that PD does not return",
	"stores that refuse writes", "hundreds of empty regions", "own deletions in front of a scan",
}

// String returns the name.
func (b burden) String() string { return burdenNames[b] }

// The shape of a run beside that of a seed, in which a burden lasts: longer than the default timeout, so that calls
// without a deadline meet it.
const (
	burdenTime  = 50 * time.Second
	burdenTasks = 3
	// burdenCalls is how many calls are served at most for each burdenTime.
	burdenCalls = 100
	// burdenSeeds is the distance of the seeds that have such a run beside their own.
	burdenSeeds = 4
	// emptyCount is the number of empty regions, deletedCount that of keys that a transaction deletes.
	emptyCount, deletedCount = 300, 2000
	// mostLive is what a client with burdenTasks callers may have in use: each call may have left work behind that goes
	// on for some seconds.
	mostLive = 40
	// mostScanned is the number of requests for a scan of a few pairs: one for each region, and few for deleted keys.
	mostScanned = emptyCount + 20
	// relief is how long a call may take once the burden is taken away.
	relief = 15 * time.Second
)

// carriage is what such a run came to.
type carriage struct {
	burden burden
	lasts  time.Duration
	// called, if set, runs after each call.
	called func()
	wrong  []string
	// served and failed count the calls while the burden lasted.
	served, failed int
	// live is the greatest number of operations and requests that the client had in use.
	live int
}

func (r *carriage) report(format string, args ...any) {
	r.wrong = append(r.wrong, fmt.Sprintf("%s: %s", r.burden, fmt.Sprintf(format, args...)))
}

// carry runs a world in which the seed's burden lasts, and then takes it away: every call must be served then.
func carry(seed uint64, trace io.Writer, opts ...app.ClientOption) *carriage {
	r := &carriage{burden: burden(seed / burdenSeeds % uint64(numBurdens)), lasts: burdenTime}
	return r.run(seed, trace, opts...)
}

func (r *carriage) run(seed uint64, trace io.Writer, opts ...app.ClientOption) *carriage {
	cfg := sim.Config{Chooser: sim.NewSeeded(seed, 0), Trace: trace}
	if r.burden == unknownRegion {
		seeded := cfg.Chooser
		cfg.Faults = sim.FaultsOf(sim.FaultGapPD)
		cfg.Chooser = sim.ChooserFunc(func(site sim.Site, n int) int {
			if site == sim.SiteGapPD {
				return 1
			}
			return seeded.Choose(site, n)
		})
	}
	if r.burden == emptyRegions {
		for i := range emptyCount {
			cfg.Splits = append(cfg.Splits, fmt.Appendf(nil, "empty/%04d", i))
		}
	}
	cfg.Splits = append(cfg.Splits, []byte("m"))
	w, err := sim.New(cfg)
	if err != nil {
		r.report("%v", err)
		return r
	}
	defer w.Close()
	hook := newCalls(w.Now, app.DefaultTimeout)
	db, process, err := embed.Tasks(w, "caller", seed, append(opts, app.WithHooks(hook))...)
	if err != nil {
		r.report("%v", err)
		return r
	}
	done := 0
	w.Go("burden", func(t *sim.Task) {
		r.begin(w, t, db)
		end := w.Now().Add(r.lasts)
		for i := range burdenTasks {
			w.Go(fmt.Sprint("caller", i), func(t *sim.Task) {
				for w.Now() < end && r.served < burdenCalls*int(r.lasts/burdenTime) {
					if r.call(w, db, i); r.called != nil {
						r.called()
					}
					r.remembers(db.Usage())
					r.live = max(r.live, db.Usage().Operations+db.Usage().Cleaning+process.Pending())
					t.Sleep(time.Duration(w.Choose(sim.SiteWorkload, 400)) * time.Millisecond)
				}
				done++
			})
		}
	})
	if w.Run(w.Now().Add(3*r.lasts), func() bool { return done == burdenTasks }); done < burdenTasks {
		r.report("a call has not come back")
		return r
	}
	if r.live > mostLive {
		r.report("%d callers have %d operations and requests in use", burdenTasks, r.live)
	}
	r.relieve(w, db)
	r.wrong = append(r.wrong, hook.wrong...)
	return r
}

// mostRegions is the number of regions that a client may know: two records of each, as one may be out of date.
const mostRegions = 2 * (emptyCount + 2)

// remembers holds what the client keeps between calls against its limits.
func (r *carriage) remembers(u app.Usage) {
	if most := sm.DefaultKnobs().TxnStatusEntries; u.Txns > most {
		r.report("the client keeps the status of %d transactions instead of %d", u.Txns, most)
	}
	if u.Regions > mostRegions {
		r.report("the client knows %d regions", u.Regions)
	}
}

// begin puts the burden on the cluster.
func (r *carriage) begin(w *sim.World, t *sim.Task, db *app.Client) {
	f := &foreigner{world: w, client: w.Client("foreign"), task: t, keys: [][]byte{[]byte("p"), []byte("k")}}
	script := ""
	switch r.burden {
	case silentStatus:
		script = "lose-request verb=CheckTxnStatus times=1000000000"
	case stayingLock:
		script = "busy verb=ResolveLock times=1000000000"
	case refusedWrites:
		for _, s := range w.Stores() {
			w.SetDisk(s.ID, sim.DiskAlreadyFull)
		}
		return
	case ownDeletions:
		if err := db.Update(context.Background(), r.deletable((*app.Txn).Put)); err != nil {
			r.report("the keys cannot be written: %v", err)
		}
		return
	default:
		return
	}
	// A client locks two keys, and dies.
	f.start = f.timestamp()
	for _, k := range f.keys {
		f.send(k, &ports.PrewriteRequest{
			Mutations: []ports.Mutation{{Key: k, Value: []byte("v")}}, Primary: f.keys[0], StartTS: f.start, TTL: 1, TxnSize: 2,
		})
	}
	if err := w.Script(script); err != nil {
		panic(err)
	}
}

// deletable returns a transaction that writes many keys.
func (r *carriage) deletable(write func(tx *app.Txn, key, value []byte) error) func(context.Context, *app.Txn) error {
	return func(_ context.Context, tx *app.Txn) error {
		for i := range deletedCount {
			if err := write(tx, fmt.Appendf(nil, "d%04d", i), []byte("v")); err != nil {
				return err
			}
		}
		return nil
	}
}

// errEnough ends a transaction that is not to be committed.
var errEnough = errors.New("enough")

// scan reads the first pairs, if need be behind those that the transaction has deleted.
func (r *carriage) scan(ctx context.Context, db *app.Client) error {
	var cost app.Cost
	err := db.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
		if r.burden == ownDeletions {
			remove := r.deletable(func(tx *app.Txn, key, _ []byte) error { return tx.Delete(key) })
			if err := remove(ctx, tx); err != nil {
				return err
			}
		}
		for _, err := range tx.Scan(ctx, app.Limit(3)) {
			if err != nil {
				return err
			}
		}
		return errEnough
	}, app.ReportCost(&cost))
	if cost.Requests > mostScanned || r.burden == ownDeletions && cost.Requests > mostScanned-emptyCount {
		r.report("a scan for three pairs has sent %d requests", cost.Requests)
	}
	if errors.Is(err, errEnough) {
		return nil
	}
	return err
}

// call makes a call of little patience, or, now and then, one without a deadline.
func (r *carriage) call(w *sim.World, db *app.Client, caller int) {
	ctx := context.Background()
	if w.Choose(sim.SiteWorkload, 32) > 0 {
		limited, cancel := embed.Context(w, 10*time.Millisecond<<w.Choose(sim.SiteWorkload, 6))
		defer cancel()
		ctx = limited
	}
	err := r.use(ctx, db, w.Choose(sim.SiteWorkload, 4), caller)
	if err == nil || errors.Is(err, app.ErrNotFound) {
		r.served++
	} else {
		r.failed++
	}
}

// use reads or writes the key that the burden is about.
func (r *carriage) use(ctx context.Context, db *app.Client, how, caller int) error {
	key := []byte("k")
	if r.burden == emptyRegions {
		key = []byte("empty/x")
	}
	switch how {
	case 0:
		return db.Update(ctx, func(_ context.Context, tx *app.Txn) error { return tx.Put(key, fmt.Append(nil, caller)) })
	case 1:
		return db.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
			_, err := tx.Lock(ctx, [][]byte{key})
			return err
		}, app.Pessimistic())
	case 2:
		return r.scan(ctx, db)
	}
	return db.View(ctx, func(ctx context.Context, s *app.Snapshot) error {
		_, err := s.Get(ctx, key)
		return err
	})
}

// relieve takes the burden away.
func (r *carriage) relieve(w *sim.World, db *app.Client) {
	w.Heal()
	for _, s := range w.Stores() {
		w.SetDisk(s.ID, sim.DiskNormal)
	}
	done := false
	w.Go("relieved", func(*sim.Task) {
		defer func() { done = true }()
		for how := range 4 {
			ctx, cancel := embed.Context(w, relief)
			if err := r.use(ctx, db, how, 0); err != nil && !errors.Is(err, app.ErrNotFound) {
				r.report("a call failed %v after the burden was taken away: %v", relief, err)
			}
			cancel()
		}
		ctx, cancel := embed.Context(w, load.CallTimeout)
		defer cancel()
		if err := db.Close(ctx); err != nil {
			r.report("closing the client failed: %v", err)
		}
	})
	if w.Run(w.Now().Add(6*relief), func() bool { return done }); !done {
		r.report("a call has not come back after the burden was taken away")
	}
}
