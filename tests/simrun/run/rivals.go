package run

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"time"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/check"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/core/txn"
	"github.com/tikvx/tikvx/ports"
)

// The shape of a run beside that of a seed, in which rival collectors and the owners of barriers use a PD without GC
// states. Between any two of their calls a collector can crash, another client's calls can pass, and PD can be
// upgraded.
const (
	// rivalSeeds is the distance of the seeds that have such a run beside their own.
	rivalSeeds = 8
	rivalTime  = 25 * time.Minute
	rivalKeep  = 4 * time.Minute
	rivalEvery = 10 * time.Second
	rivalKey   = "rivals"
)

// rivalry is such a run, and what it came to.
type rivalry struct {
	wrong []string
	// rounds, barriers, refused and crashes count collections, barriers that held, barriers that were too old, and dead
	// collectors.
	rounds, barriers, refused, crashes int
	upgraded                           bool

	world *sim.World
	seed  uint64
	opts  []app.ClientOption
	// visitor counts the transitions of all clients.
	visitor sm.Visitor
	// upgrades: PD is upgraded when collectors have made upgrade more steps.
	upgrades bool
	upgrade  int
	// alone: there is one collector, and the upgrade comes just before it publishes. The next round of a rival would
	// refresh PD's cache, and hide a mistake.
	alone bool
	end   bool
	// values are the commit timestamps of rivalKey, whose value is its index.
	values []ports.Timestamp
}

func (r *rivalry) report(format string, args ...any) {
	r.wrong = append(r.wrong, "rivals: "+fmt.Sprintf(format, args...))
}

// compete runs the rivals. No barrier that was confirmed may be passed, no read may miss a version, and clients must
// learn of each txn safe point in time.
func compete(seed uint64, trace io.Writer, visitor sm.Visitor) *rivalry {
	r := &rivalry{seed: seed, visitor: visitor, opts: []app.ClientOption{app.WithVisitor(visitor)}}
	faults := sim.FaultsOf(sim.FaultOracleSlow)
	seeded := sim.NewSeeded(seed, faults)
	often := sim.ChooserFunc(func(site sim.Site, n int) int {
		if site == sim.SiteOracleSlow {
			return seeded.Choose(sim.SiteWorkload, 4) / 3
		}
		return seeded.Choose(site, n)
	})
	w, err := sim.New(sim.Config{Chooser: often, Faults: faults, NoGCStates: true, Trace: trace})
	if err != nil {
		r.report("%v", err)
		return r
	}
	defer w.Close()
	r.world = w
	o := observe(w)
	o.invariants.Collected(check.Collectors{Wait: ports.SafePointAge, Age: txn.SafeAge - drift})
	if r.upgrades = seed/rivalSeeds%2 == 1; r.upgrades {
		r.upgrade = w.Choose(sim.SiteWorkload, 400)
	}
	if r.alone = seed/rivalSeeds%4 == 1; r.alone {
		r.upgrade %= 4
	}
	r.repeat("writer", 20*time.Second, r.write)
	r.repeat("reader", 10*time.Second, r.read)
	w.Run(w.Now().Add(rivalKeep), nil)
	r.collect()
	if !r.alone {
		r.collect()
	}
	if r.alone { // a barrier on the upgraded PD would make it refuse the publication
		w.Run(w.Now().Add(rivalTime/2), nil)
	}
	r.repeat("barrier", 4*time.Second, r.setBarrier)
	r.repeat("holder", 4*time.Second, r.hold)
	w.Run(w.Now().Add(rivalTime), nil)
	r.end = true
	w.Heal()
	ended := w.Allocated()
	collected := func() bool { return r.state().GCSafePoint > ended }
	if w.Run(w.Now().Add(rivalTime), collected); !collected() {
		r.report("garbage is not collected when nothing holds it back")
	}
	r.wrong = slices.Concat(r.wrong, o.violations, o.invariants.Wrong())
	return r
}

func (r *rivalry) state() ports.GCState {
	for _, s := range r.world.GCStates() {
		if s.Keyspace == ports.NullKeyspace {
			return s
		}
	}
	return ports.GCState{}
}

// repeat lets a client of its own make a step again and again, with random pauses, until the time is over.
func (r *rivalry) repeat(name string, pause time.Duration, step func(context.Context, *sim.Task, *app.Client)) {
	db, _, err := embed.Tasks(r.world, name, r.seed, r.opts...)
	if err != nil {
		panic(err)
	}
	r.world.Go(name, func(t *sim.Task) {
		for !r.end {
			ctx, cancel := embed.Context(r.world, 10*time.Minute)
			step(ctx, t, db)
			cancel()
			t.Sleep(r.share(pause))
		}
	})
}

// share returns a random part of a duration.
func (r *rivalry) share(d time.Duration) time.Duration {
	return d / 64 * time.Duration(1+r.world.Choose(sim.SiteWorkload, 64))
}

// collect starts a collector. Another one replaces it if it crashes.
func (r *rivalry) collect() {
	c := &rival{run: r}
	db, process, err := embed.Tasks(r.world, "collector", r.seed+uint64(r.crashes), app.WithVisitor(c))
	if err != nil {
		panic(err)
	}
	c.process = process
	c.task = r.world.Go("collector", func(*sim.Task) {
		ctx, cancel := embed.Context(r.world, 4*rivalTime)
		defer cancel()
		err := db.Admin().ServeGC(ctx, rivalKeep, app.Every(rivalEvery), app.OnRound(func(_ app.GCReport, err error) {
			if r.rounds++; err != nil {
				r.report("a round has failed: %v", err)
			}
		}))
		r.report("the collection has ended: %v", err)
	})
}

// rival is the process of a collector. As its visitor it is called between any two of its requests to PD.
type rival struct {
	run     *rivalry
	process *sim.Client
	task    *sim.Task
	dead    bool
}

// Visit implements [sm.Visitor].
func (c *rival) Visit(machine, state string, kind ports.EventKind) {
	r := c.run
	r.visitor.Visit(machine, state, kind)
	if machine != "gc.Fallback" || c.dead || r.end {
		return
	}
	if !r.alone || state == "gc_worker" {
		r.upgrade--
	}
	if r.upgrade == -1 && !r.upgraded && r.upgrades {
		r.upgraded = true
		r.world.SetGCStates(true)
		r.awakeReader()
	}
	if r.world.Choose(sim.SiteWorkload, 100) == 1 {
		c.dead = true
		r.world.After(r.world.Now(), func() {
			c.process.Crash()
			c.task.Abandon()
			r.crashes++
			r.collect()
		})
	}
}

// awakeReader opens a client, whose first request makes PD cache the txn safe point.
func (r *rivalry) awakeReader() {
	r.world.After(r.world.Now(), func() {
		if _, _, err := embed.Tasks(r.world, "late", r.seed, r.opts...); err != nil {
			panic(err)
		}
	})
}

func (r *rivalry) write(ctx context.Context, _ *sim.Task, db *app.Client) {
	tx, err := db.Begin(ctx)
	if err == nil {
		err = tx.Put([]byte(rivalKey), []byte(strconv.Itoa(len(r.values))))
	}
	if err != nil {
		r.report("a transaction: %v", err)
		return
	}
	commit, err := tx.Commit(ctx)
	if err != nil {
		r.report("a commit: %v", err)
		return
	}
	r.values = append(r.values, commit.TS)
}

// ago returns the timestamp of some time ago.
func (r *rivalry) ago(d time.Duration) ports.Timestamp {
	return ports.ComposeTimestamp(r.world.Reserve(1).Physical()-d.Milliseconds(), 0)
}

// contested returns a timestamp close to the target of the next round.
func (r *rivalry) contested() ports.Timestamp {
	return r.ago(rivalKeep - 20*time.Second + r.share(time.Minute))
}

// read reads around the GC safe point, after the stores have dropped all that they may.
func (r *rivalry) read(ctx context.Context, _ *sim.Task, db *app.Client) {
	r.world.Compact()
	if err := r.readAt(ctx, db, r.ago(time.Minute+r.share(2*rivalKeep))); err != nil && !errors.Is(err, app.ErrTooOld) {
		r.report("a read: %v", err)
	}
}

func (r *rivalry) readAt(ctx context.Context, db *app.Client, ts ports.Timestamp) error {
	value, err := db.SnapshotAt(ts).Get(ctx, []byte(rivalKey))
	want, _ := slices.BinarySearch(r.values, ts+1)
	if errors.Is(err, app.ErrNotFound) {
		value, err = []byte("-1"), nil
	}
	if err == nil && string(value) != strconv.Itoa(want-1) {
		r.report("the snapshot at %d has version %s instead of %d", ts, value, want-1)
	}
	return err
}

// protect waits while a barrier stands at a timestamp, which no safe point may pass.
func (r *rivalry) protect(t *sim.Task, what string, ts ports.Timestamp) {
	r.barriers++
	pause := 4 * time.Second
	if r.world.Choose(sim.SiteWorkload, 64) == 1 {
		pause = 4 * time.Minute
	}
	t.Sleep(r.share(pause))
	if s := r.state(); max(s.TxnSafePoint, s.GCSafePoint) > ts {
		r.report("the safe points %d and %d have passed %s at %d", s.TxnSafePoint, s.GCSafePoint, what, ts)
	}
}

func (r *rivalry) setBarrier(ctx context.Context, t *sim.Task, db *app.Client) {
	barrier := app.Barrier{Name: "backup", TS: r.contested(), TTL: app.Forever}
	switch err := db.Admin().SetBarrier(ctx, barrier); {
	case errors.Is(err, app.ErrTooOld):
		r.refused++
		return // one that is left behind would stop the collection
	case err != nil:
		r.report("setting a barrier: %v", err)
	default:
		r.protect(t, "a barrier", barrier.TS)
	}
	if err := db.Admin().DeleteBarrier(ctx, barrier.Name); err != nil {
		r.report("deleting a barrier: %v", err)
	}
}

// hold holds two snapshots, which share the client's barrier.
func (r *rivalry) hold(ctx context.Context, t *sim.Task, db *app.Client) {
	var holds []*app.Hold
	oldest := ports.MaxTimestamp
	for range 2 {
		ts := r.contested()
		switch h, err := db.SnapshotAt(ts).Hold(ctx); {
		case errors.Is(err, app.ErrTooOld):
			r.refused++
		case err != nil:
			r.report("a hold: %v", err)
		default:
			holds, oldest = append(holds, h), min(oldest, ts)
		}
	}
	if len(holds) > 0 {
		r.protect(t, "a hold", oldest)
		if err := r.readAt(ctx, db, oldest); err != nil {
			r.report("a snapshot that is held: %v", err)
		}
	}
	for _, h := range holds {
		if err := h.Release(ctx); err != nil {
			r.report("releasing a hold: %v", err)
		}
	}
}
