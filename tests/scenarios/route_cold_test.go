package scenarios_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/query"
)

// coldCalls returns each kind of call, for raw or for transactional keys in random regions.
func (c *spreadCluster) coldCalls(ctx context.Context, db *app.Client) map[string]func() error {
	keys, n := c.randomKeys(3, 1), c.random.IntN(c.regions-2)
	keys[0] = fmt.Append(keys[0], c.random.Int()) // writes do not conflict
	inner, withCached := app.PrefixRange(keys[0]), [][]byte{keys[0], b("z")}
	regions := func(count int) app.KeyRange {
		return app.KeyRange{Start: fmt.Appendf(nil, "k%07d", n), End: fmt.Appendf(nil, "k%07d", n+count)}
	}
	if raw := db.Raw(); c.raw {
		return map[string]func() error{
			"get":          func() error { return errorOf(raw.Get(ctx, keys[0])) },
			"put":          func() error { return raw.Put(ctx, keys[0], b("v")) },
			"batch get":    func() error { return errorOf(raw.BatchGet(ctx, withCached)) },
			"batch delete": func() error { return raw.BatchDelete(ctx, keys) },
			"scan":         func() error { return loopError(raw.Scan(ctx, app.Within(inner))) },
			"reverse scan": func() error { return loopError(raw.Scan(ctx, app.Within(inner), app.Reverse())) },
			"scan ranges":  func() error { return loopError(raw.ScanRanges(ctx, []app.KeyRange{inner})) },
			"delete range": func() error { return raw.DeleteRange(ctx, inner.Start, inner.End) },
			"checksum":     func() error { return errorOf(raw.Checksum(ctx, inner)) },
		}
	}
	snap := db.SnapshotAt(c.ts)
	scan := func(r app.KeyRange, order app.ScanOption) func() error {
		return func() error { return loopError(snap.Scan(ctx, app.Within(r), order)) }
	}
	coprocess := func(data string, opts ...query.PlanOption) func() error {
		plan := query.Plan{Kind: query.PlanDAG, Data: b(data)}
		return func() error { return loopError(query.Coprocess(ctx, snap, plan, []app.KeyRange{inner}, opts...)) }
	}
	put := func(_ context.Context, tx *app.Txn) error { return tx.Put(keys[0], b("v")) }
	lockKey := func(ctx context.Context, tx *app.Txn) error { return errorOf(tx.Lock(ctx, keys[:1])) }
	return map[string]func() error{
		"get":                       func() error { return errorOf(snap.Get(ctx, keys[0])) },
		"batch get":                 func() error { return errorOf(snap.BatchGet(ctx, keys)) },
		"batch get with cached key": func() error { return errorOf(snap.BatchGet(ctx, withCached)) },

		"scan":                        scan(inner, nil),
		"scan of two regions":         scan(regions(2), nil),
		"reverse scan":                scan(inner, app.Reverse()),
		"reverse scan of two regions": scan(regions(2), app.Reverse()),
		"coprocessor":                 coprocess(sim.PlanAscending),
		"descending coprocessor":      coprocess(sim.PlanDescending, query.Descending()),

		"commit":       func() error { return db.Update(ctx, put) },
		"lock":         func() error { return db.Update(ctx, lockKey, app.Pessimistic()) },
		"delete range": func() error { return errorOf(db.DeleteRange(ctx, inner)) },
		"locate":       func() error { return loopError(query.NewDirect(db).Locate(ctx, []app.KeyRange{inner})) },
	}
}

// Each kind of call makes up half of one load, and the other half is drawn from all kinds. If the region lookups of a
// kind joined no batch, they would queue beyond the deadline. A short run has the loads of every third kind.
func TestLargeColdClientServesEveryKindOfCall(t *testing.T) {
	t.Parallel()
	const rate = 4000
	for _, raw := range []bool{false, true} {
		c := newSpreadCluster(t, sim.Config{}, atScale(1_000_000, 30_000))
		c.raw = raw
		kinds := slices.Sorted(maps.Keys(c.coldCalls(t.Context(), c.open("kinds"))))
		for group := range slices.Chunk(kinds, sized(1, 3)) {
			main := group[0]
			db, calls := c.open(main), atScale(4000, 400)
			failures := map[string]error{}
			var tasks []*sim.Task
			c.queries = 0
			for i := range calls {
				kind := main
				if i%2 == 1 {
					kind = kinds[c.random.IntN(len(kinds))]
				}
				tasks = append(tasks, c.w.Go(kind, func(*sim.Task) {
					ctx, cancel := embed.Context(c.w, time.Second)
					defer cancel()
					if err := c.coldCalls(ctx, db)[kind](); err != nil && !errors.Is(err, app.ErrNotFound) {
						failures[kind] = err
					}
				}))
				c.pass(time.Second / rate)
			}
			c.await(tasks...)
			t.Logf("raw %v, %s: %d queries for %d calls", raw, main, c.queries, calls)
			require.Empty(t, failures, "raw %v, %s", raw, main)
			require.Less(t, c.queries, calls/4, "raw %v, %s", raw, main)
		}
	}
}
