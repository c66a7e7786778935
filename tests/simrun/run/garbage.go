package run

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"time"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/adapters/sim/load"
	"github.com/tikvx/tikvx/app"
)

// The shape of a run beside that of a seed, in which garbage is collected before clients know what became of their
// commits. Its checks look at no old version, unlike those of the workloads.
const (
	// Fast commits rest on collectors that keep minutes. Their runs last for fewer lives, and pause between commits.
	garbageLife, fastGarbageLife = 300 * time.Millisecond, 10 * time.Minute
	garbageTime, fastGarbageTime = 30 * time.Second, 20 * fastGarbageLife
	garbageTasks                 = 3
	// forgetfulSeeds is the distance of the seeds that have such a run beside their own.
	forgetfulSeeds = 8
)

// counter counts how often its transaction was committed. Every transaction deletes a key that is its primary, so that
// nothing is left of its commit once garbage is collected.
type counter struct {
	world *sim.World
	db    *app.Client
	name  string
	// least and most are what the counter may be, as far as its only user was told.
	least, most int
	run         *forgetful
}

// forgetful is what such a run came to.
type forgetful struct {
	wrong []string
	// forgotten is how many outcomes were unknown because the record of the commit was gone.
	forgotten uint64
	// life is how long garbage lives. fast: commits are made by their prewrites.
	life time.Duration
	fast bool
	// cut keeps the client from the stores for one or more lives.
	cut func()
}

func (r *forgetful) report(format string, args ...any) {
	r.wrong = append(r.wrong, fmt.Sprintf("garbage: "+format, args...))
}

// forget runs a world whose clients are cut off from the stores, time and again, for longer than garbage lives.
func forget(seed uint64, trace io.Writer, opts ...app.ClientOption) *forgetful {
	r, lasts := &forgetful{life: garbageLife, fast: seed/forgetfulSeeds%2 == 1}, garbageTime
	var splits [][]byte
	if r.fast {
		r.life, lasts, opts = fastGarbageLife, fastGarbageTime, append(opts, app.FastCommits())
		splits = [][]byte{[]byte("a1")} // the keys of counter 0 lie in two regions, those of the others in one
	}
	faults := sim.FaultsOf(sim.FaultReplyLost, sim.FaultRequestLost, sim.FaultTransfer)
	w, err := sim.New(sim.Config{
		Chooser: sim.NewSeeded(seed, faults), Faults: faults, GCLife: r.life, Splits: splits, Trace: trace,
		NoGCStates: seed/forgetfulSeeds/2%2 == 1,
	})
	if err != nil {
		r.report("%v", err)
		return r
	}
	defer w.Close()
	db, process, err := embed.Tasks(w, "counter", seed, opts...)
	if err != nil {
		r.report("%v", err)
		return r
	}
	end := w.Now().Add(lasts)
	running := 0
	during := func(name string, step func(*sim.Task)) {
		running++
		w.Go(name, func(t *sim.Task) {
			for w.Now() < end {
				step(t)
			}
			running--
		})
	}
	for i := range garbageTasks {
		c := &counter{world: w, db: db, name: strconv.Itoa(i), run: r}
		during("count "+c.name, c.add)
		during("read "+c.name, c.look)
	}
	r.cut = func() {
		way, lives := sim.Way(w.Choose(sim.SiteWorkload, 3)), time.Duration(1+w.Choose(sim.SiteWorkload, 8))
		if r.fast {
			lives = 1 + lives%2
		}
		for _, s := range w.Stores() {
			w.Disconnect(process, s.ID, way, lives*r.life)
		}
	}
	if !r.fast {
		during("cut", func(t *sim.Task) {
			t.Sleep(time.Duration(1+w.Choose(sim.SiteWorkload, 20)) * 100 * time.Millisecond)
			r.cut()
		})
	}
	if w.Run(end.Add(4*(load.CallTimeout+r.life)), func() bool { return running == 0 }); running > 0 {
		r.report("a call has not come back")
	}
	return r
}

// look reads a counter at one snapshot again and again: it stays what it was until the snapshot is too old.
func (c *counter) look(t *sim.Task) {
	ctx, cancel := embed.Context(c.world, load.CallTimeout)
	defer cancel()
	snap, err := c.db.Snapshot(ctx)
	if err != nil {
		return
	}
	first, err := snap.Get(ctx, []byte("n"+c.name))
	for err == nil {
		t.Sleep(c.run.life / 4)
		var again []byte
		again, err = snap.Get(ctx, []byte("n"+c.name))
		if errors.Is(err, app.ErrNotFound) || err == nil && string(again) != string(first) {
			c.run.report("counter %s was %q and is %q (%v) at the same snapshot", c.name, first, again, err)
		}
	}
	t.Sleep(c.run.life / 4)
}

// add runs one transaction, and holds what it reads against what was told of those before.
func (c *counter) add(t *sim.Task) {
	if c.run.fast {
		t.Sleep(c.run.life / 4)
	}
	ctx, cancel := embed.Context(c.world, load.CallTimeout)
	defer cancel()
	read, n := false, 0
	err := c.db.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
		pairs, err := tx.BatchGet(ctx, [][]byte{[]byte("n" + c.name)})
		if err != nil {
			return err
		}
		n = 0
		if len(pairs) > 0 {
			if n, err = strconv.Atoi(string(pairs[0].Value)); err != nil {
				return err
			}
		}
		if n < c.least || n > c.most {
			c.run.report("counter %s is %d, but was told to be %d to %d", c.name, n, c.least, c.most)
		}
		c.least, read = n, true // an earlier commit may still take effect, until a later one has
		if c.run.fast && c.world.Choose(sim.SiteWorkload, 8) == 1 {
			c.run.cut() // commits are too rare to be met by chance
		}
		if err := tx.Delete([]byte("a" + c.name)); err != nil {
			return err
		}
		return tx.Put([]byte("n"+c.name), []byte(strconv.Itoa(n+1)))
	})
	if id, unknown := app.TxnIDOf(err); unknown {
		t.Sleep(time.Duration(c.world.Choose(sim.SiteWorkload, 4)) * c.run.life)
		later, cancel := embed.Context(c.world, load.CallTimeout)
		defer cancel()
		_, err = c.db.ResolveOutcome(later, id)
	}
	switch outcome := app.OutcomeOf(err); {
	case outcome == app.Committed:
		c.least, c.most = n+1, n+1
	case outcome == app.Unknown && read:
		c.most++
		if errors.Is(err, app.ErrTooOld) {
			c.run.forgotten++
		}
	}
}
