package run

import (
	"context"
	"errors"
	"io"
	"slices"
	"time"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/tests/support/ranges/calls"
)

// Parameters of the ranges scenario, which passes generated ranges to the calls that take one.
const (
	// One seed in rangesSeeds also runs this scenario.
	rangesSeeds = 8
	rangesCalls = 12
	// rangesTimeout limits the whole scenario, which may include a GC round.
	rangesTimeout = 20 * time.Minute
)

// runRangesScenario runs random calls on random ranges while regions split, merge and change their leaders. The seed
// selects the kind of keys, and whether they are in a keyspace.
func runRangesScenario(seed uint64, trace io.Writer, opts ...app.ClientOption) []string {
	r, variant := &adminScenario{name: "ranges"}, seed/rangesSeeds
	target, cfg, own := calls.Simulated(variant%3 == 2, variant%2 == 1)
	chooser := sim.NewSwarm(seed, calls.RegionChanges)
	cfg.Chooser, cfg.Faults, cfg.Trace, cfg.TiKV85 = chooser, chooser.Faults(), trace, onTiKV85(seed)
	cfg.Disturbance = time.Second
	w, err := sim.New(cfg)
	if err != nil {
		return []string{err.Error()}
	}
	defer w.Close()
	w.OnViolation(func(v sim.Violation) { r.report("%s", v) })
	calls.InstallPlugin(w)
	target.Open = func(_ context.Context, more ...app.ClientOption) (*app.Client, error) {
		db, _, err := embed.Tasks(w, "ranges", seed, slices.Concat(opts, own, more)...)
		return db, err
	}
	target.WithTimeout = func(_ context.Context, d time.Duration) (context.Context, context.CancelFunc) {
		return embed.Context(w, d)
	}
	task := w.Go("ranges", func(*sim.Task) {
		ctx, cancel := embed.Context(w, rangesTimeout)
		defer cancel()
		choose, list := func(n int) int { return w.Choose(sim.SiteWorkload, n) }, target.Calls()
		space, err := target.Prepare(ctx)
		for i := 0; i < rangesCalls && err == nil; i++ {
			err = target.Run(ctx, list[choose(len(list))], space.DrawAny(choose))
		}
		if err = errors.Join(err, target.Close(ctx)); err != nil {
			r.report("%v", err)
		}
	})
	if !w.Run(w.Now().Add(2*rangesTimeout), task.Done) {
		r.report("a call has not returned")
	}
	return r.violations
}
