package query_test

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/query"
	"github.com/tikvx/tikvx/core/copr"
	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/support/ranges"
	"github.com/tikvx/tikvx/tests/support/smtest"
)

// oddKey generates short keys that are prefixes and successors of each other.
var oddKey = rapid.SliceOfN(rapid.SampledFrom([]byte{0, 1, 'a', 0xFE}), 1, 3)

func drawRanges(t *rapid.T) []app.KeyRange {
	var near []string
	for _, k := range rapid.SliceOfN(oddKey, 1, 6).Draw(t, "bounds") {
		near = append(near, string(k))
	}
	near = slices.Compact(slices.Sorted(slices.Values(near)))
	choose := func(n int) int { return rapid.IntRange(0, n-1).Draw(t, "range") }
	return ranges.Space{Keys: near, Boundaries: near}.DrawList(choose, 6)
}

// drawOptions returns a plan with valid options. direction is 1 or -1 if the parts are ordered, and otherwise 0.
func drawOptions(t *rapid.T) (plan query.Plan, opts []query.PlanOption, direction int) {
	small := rapid.IntRange(1, 4)
	opts = []query.PlanOption{query.Tasks(small.Draw(t, "tasks")), query.Unread(1 << (4 * small.Draw(t, "unread")))}
	if rapid.Bool().Draw(t, "buckets") {
		opts = append(opts, query.ByBucket())
	}
	switch small.Draw(t, "mode") {
	case 1:
		opts = append(opts, query.Pages(1, small.Draw(t, "rows")))
	case 2:
		return ascending, append(opts, query.ByStore(1+small.Draw(t, "batch"))), 0
	case 3:
		opts = append(opts, query.Streamed())
	}
	switch direction = rapid.IntRange(-1, 1).Draw(t, "direction"); direction {
	case -1:
		return descending, append(opts, query.Descending()), direction
	case 1:
		opts = append(opts, query.InOrder())
	}
	return ascending, opts, direction
}

// drawBounds returns region bounds that need not be complete encoded keys.
func drawBounds(t *rapid.T, codec key.Codec) (bounds [][]byte) {
	for _, k := range rapid.SliceOfN(oddKey, 0, 6).Draw(t, "splits") {
		bound := codec.RegionKey(nil, k)
		switch rapid.IntRange(0, 3).Draw(t, "shape") {
		case 1:
			bound = bound[:rapid.IntRange(1, len(bound)).Draw(t, "length")]
		case 2:
			bound = append(bound, 0xF0) // a part of a timestamp
		}
		bounds = append(bounds, bound)
	}
	return bounds
}

// joinRanges returns sorted ranges without empty ranges, and with adjacent ranges joined.
func joinRanges(ranges []app.KeyRange) string {
	var joined []app.KeyRange
	for _, r := range ranges {
		if len(r.Start) == 0 {
			r.Start = key.First()
		}
		switch last := len(joined) - 1; {
		case r.Empty():
		case last >= 0 && bytes.Equal(joined[last].End, r.Start):
			joined[last].End = r.End
		default:
			joined = append(joined, r)
		}
	}
	return fmt.Sprintf("%q", joined)
}

// Keys, ranges and region bounds are close to each other, with and without a keyspace. Regions split between the
// parts, and some requests get no reply. The parts must have the pairs of a scan, and must cover exactly the ranges.
func TestPartsEqualAScanForAnyBounds(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		cfg, codec := sim.Config{BucketKeys: 2, Stores: rapid.IntRange(1, 3).Draw(t, "stores")}, key.Codec{}
		monitor := smtest.NewMonitor(t)
		monitor.Idle = func(m sm.Machine) bool { q, ok := m.(*copr.Query); return ok && q.Yielding() }
		var opts []app.ClientOption
		if rapid.IntRange(0, 9).Draw(t, "monitored") == 7 {
			opts = append(opts, app.WithVisitor(monitor))
		}
		if rapid.Bool().Draw(t, "keyspace") {
			cfg.API, cfg.Keyspaces = sim.APIV2, []ports.Keyspace{{ID: 7, Name: "app"}}
			codec.Keyspace, opts = &key.Keyspace{ID: 7}, append(opts, app.WithKeyspace("app"))
		}
		keys, bounds := rapid.SliceOfN(oddKey, 1, 30).Draw(t, "keys"), drawBounds(t, codec)
		queries := []randomQuery{drawQuery(t, codec), drawQuery(t, codec)}
		lost := rapid.SliceOfN(rapid.IntRange(1, 8), 0, 3).Draw(t, "lost requests")
		withTable(t, cfg, 0, func(w *planWorld) {
			w.prefix = len(codec.Prefix())
			for _, k := range keys {
				w.rows = append(w.rows, string(k))
			}
			w.put("v", w.rows...)
			for _, bound := range bounds {
				w.Split(bound)
			}
			w.sleep(200 * time.Millisecond)
			sent := 0
			w.Intercept(ports.VerbCoprocessor, func(x *sim.Exchange) {
				sent++
				if slices.Contains(lost, sent) {
					x.Fail(ports.CauseConnection)
				}
			})
			for _, q := range queries {
				q.check(w)
			}
		}, opts...)
	})
}

// randomQuery is a query, and the bounds at which regions split after each of its first parts.
type randomQuery struct {
	plan      query.Plan
	ranges    []app.KeyRange
	opts      []query.PlanOption
	direction int
	splits    [][]byte
}

func drawQuery(t *rapid.T, codec key.Codec) randomQuery {
	q := randomQuery{ranges: drawRanges(t), splits: drawBounds(t, codec)}
	q.plan, q.opts, q.direction = drawOptions(t)
	return q
}

func (q randomQuery) check(w *planWorld) {
	t, s := w.t, w.snapshot()
	var got []string
	var covered []app.KeyRange
	for p, err := range query.Coprocess(w.ctx, s, q.plan, q.ranges, q.opts...) {
		require.NoError(t, err)
		got, covered = append(got, w.keys(p)...), append(covered, p.Ranges...)
		if len(q.splits) > 0 {
			w.Split(q.splits[0])
			q.splits = q.splits[1:]
		}
	}
	switch q.direction {
	case -1:
		slices.Reverse(got)
	case 0:
		slices.Sort(got)
	}
	var want []string
	for _, r := range q.ranges {
		for kv, err := range s.Scan(w.ctx, app.Range(r.Start, r.End)) {
			require.NoError(t, err)
			want = append(want, string(kv.Key))
		}
	}
	require.Equal(t, want, got)
	slices.SortFunc(covered, func(a, b app.KeyRange) int { return bytes.Compare(a.Start, b.Start) })
	require.Equal(t, joinRanges(q.ranges), joinRanges(covered))
}

// contractChecker checks the clone and the fingerprint of a query when it first reaches each of some states.
type contractChecker struct {
	t      *testing.T
	states []string
}

func (*contractChecker) Visit(string, string, ports.EventKind) {}

func (c *contractChecker) Inspect(m sm.Machine, _ *sm.Env, _ *ports.Event, _ *sm.Effects) {
	if q, ok := m.(*copr.Query); ok && len(c.states) > 0 && strings.Contains(q.String(), c.states[0]) {
		c.states = c.states[1:]
		smtest.Contract(c.t, q)
	}
}

func TestQueryKeepsTheContractOfClonesAndFingerprints(t *testing.T) {
	t.Parallel()
	cfg, checker := regionsOf(2, 3), &contractChecker{t: t, states: []string{"route.Call sending", "a stream"}}
	cfg.Stores = 1
	withTable(t, cfg, 6, func(w *planWorld) {
		w.parts(w.run(query.ByStore(2)))
		w.parts(w.run(query.Streamed(), query.Tasks(1)))
	}, app.WithVisitor(checker))
	require.Empty(t, checker.states)
}
