package run

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/tests/simrun/verdict"
	"github.com/tikvx/tikvx/tests/support/ranges/calls"
)

// Parameters of the ranges scenario, which passes generated ranges to the calls that take one.
const (
	rangesCalls = 12
	// rangesTime is the usual time of the whole scenario, which may include a GC round.
	rangesTime = 20 * time.Minute
)

// runRanges runs random calls on random ranges while regions split, merge and change their leaders.
func runRanges(t *trial) {
	target, cfg, own := calls.Simulated(t.has("raw keys", 3), t.has("keyspace", 2))
	cfg.Faults, cfg.Disturbance = calls.RegionChanges, time.Second
	w := t.start(setup{Config: cfg})
	calls.InstallPlugin(w)
	target.Open = func(_ context.Context, more ...app.ClientOption) (*app.Client, error) {
		db, _ := t.open("ranges", slices.Concat(own, more)...)
		return db, nil
	}
	target.WithTimeout = func(_ context.Context, d time.Duration) (context.Context, context.CancelFunc) {
		return embed.Context(w, d)
	}
	t.do("ranges", rangesTime, func(*sim.Task) {
		ctx, cancel := embed.Context(w, generous*rangesTime)
		defer cancel()
		space, err := target.Prepare(ctx)
		for i := 0; i < rangesCalls && err == nil; i++ {
			err = target.Run(ctx, draw(w, target.Calls()...), space.DrawAny(t.choose))
		}
		if err = errors.Join(err, target.Close(ctx)); err != nil {
			t.failf(verdict.Documented, "%v", err)
		}
	})
}
