package suite

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/pingcap/tipb/go-tipb"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/app/query"
	"github.com/tikvx/tikvx/examples/pushdown/orders"
)

// Control changes a cluster behind the back of the client under test.
type Control struct {
	// MoveLeaders transfers all leaders to another store. It is nil if the cluster has one store.
	MoveLeaders func(ctx context.Context) error
	// KillLeader kills the store to which MoveLeaders has last moved the leaders. It is nil if MoveLeaders is.
	KillLeader func()
	// AdvanceSafePoint sets the GC safe point. If it is nil, the safe point is not checked.
	AdvanceSafePoint func(ctx context.Context, ts uint64) error
}

// plans holds the state of the coprocessor checks.
type plans struct {
	Control
	db *tikvx.Client
	// other splits regions and writes, so that the caches of db do not learn of it.
	other *tikvx.Client
	// table is the table that the latest call of newTable has loaded.
	table orders.Table
}

// The size of a table, and the least amount that the plans select.
const (
	tableRows = 1200
	minAmount = 200
)

// RunCoprocessor runs tipb plans and requests of package query on a real TiKV. The stores must have buckets of a few
// KiB.
func RunCoprocessor(
	ctx context.Context, pd string, control Control, progress func(name string), opts ...tikvx.ClientOption,
) error {
	other, err := tikvx.Open(ctx, []string{pd}, opts...)
	if err != nil {
		return err
	}
	defer other.Close(ctx) //nolint:errcheck // the checks are over
	p := &plans{Control: control, other: other}
	on := func(name string, run func(context.Context) error) check {
		return check{name, func(ctx context.Context, db *tikvx.Client, _ string) error {
			p.db = db
			return run(ctx)
		}}
	}
	checks := []check{
		on("a table's prefix, and regions with short bounds, are ranges and not single keys", p.shortBounds),
		on("queries survive splits and leader transfers", p.changes),
		on("each option returns the rows of a scan", p.options),
		on("an unchanged region confirms a cached result", p.cache),
		on("a query by bucket has a part for each bucket", p.buckets),
		on("replicas run plans, also as stale reads", p.replicas),
		on("invalid plans are rejected, and other kinds of plans run", p.kinds),
		on("plans resolve and bypass locks", p.locks),
		on("requests of one's own reach regions and stores", p.direct),
		on("locks that a request of one's own meets are resolved", p.resolve),
	}
	if control.AdvanceSafePoint != nil {
		checks = append(checks, on("a query ends when GC passes its timestamp", p.safePoint))
	}
	if control.KillLeader != nil {
		checks = append(checks, on("a query survives the loss of a store", p.lostStore))
	}
	opts = append(slices.Clip(opts), tikvx.WithSafePointCheck())
	return run(ctx, pd, Kind{Name: "coprocessor"}, checks, progress, opts...)
}

// newTable loads a table, and splits it at the rows with the given IDs.
func (p *plans) newTable(ctx context.Context, splits ...int64) error {
	ts, err := p.db.Timestamp(ctx)
	if err != nil {
		return err
	}
	p.table = orders.Table(ts)
	if err := p.split(ctx, splits...); err != nil {
		return err
	}
	return p.table.Load(ctx, p.other, tableRows)
}

func (p *plans) split(ctx context.Context, ids ...int64) error {
	if len(ids) == 0 {
		return nil
	}
	var keys [][]byte
	for _, id := range ids {
		keys = append(keys, p.table.Key(id))
	}
	_, err := p.other.Admin().SplitRegions(ctx, keys)
	return err
}

// variant is one way to run a query.
type variant struct {
	name    string
	options []query.PlanOption
	// ordered, descending and streamed repeat the options. sum selects the plan that aggregates.
	ordered, descending, streamed, sum bool
	// minParts is the least number of parts for a whole table.
	minParts int
}

var (
	plain   = variant{name: "no option"}
	byStore = variant{name: "by store", options: []query.PlanOption{query.ByStore(3), query.Tasks(1)}}
	paged   = variant{name: "ordered pages", ordered: true, minParts: 10,
		options: []query.PlanOption{query.InOrder(), query.Pages(1, 64)}}
	pagedDescending = variant{name: "descending pages", ordered: true, descending: true, minParts: 10,
		options: []query.PlanOption{query.Descending(), query.Pages(1, 64)}}
	streamed = variant{name: "ordered streams", ordered: true, streamed: true, minParts: 7,
		options: []query.PlanOption{query.InOrder(), query.Streamed(), query.Tasks(2)}}
	streamedDescending = variant{name: "descending streams", ordered: true, descending: true, streamed: true, minParts: 7,
		options: []query.PlanOption{query.Descending(), query.Streamed(), query.Unread(1)}}
	pagedSum = variant{name: "pages of sums", sum: true, options: []query.PlanOption{query.Pages(8, 32)}}
	// PageBytes has no minParts, because TiKV 8.5 ignores it.
	variants = []variant{
		plain, byStore, paged, pagedDescending, streamed, streamedDescending, pagedSum,
		{name: "ordered", ordered: true, options: []query.PlanOption{query.InOrder()}},
		{name: "descending", ordered: true, descending: true, options: []query.PlanOption{query.Descending()}},
		{name: "unordered pages", minParts: 10, options: []query.PlanOption{query.Pages(16, 64), query.Unread(1)}},
		{name: "unordered streams", streamed: true, minParts: 7, options: []query.PlanOption{query.Streamed()}},
		{name: "pages by bytes", options: []query.PlanOption{query.PageBytes(2000)}},
		{name: "sums by bytes", sum: true, options: []query.PlanOption{query.PageBytes(2000)}},
		{name: "sums by store", sum: true, options: []query.PlanOption{query.ByStore(8)}},
	}
)

func (v variant) with(more ...query.PlanOption) variant {
	v.options = slices.Concat(v.options, more)
	return v
}

// trial is one query, with the rows that it must return.
type trial struct {
	variant
	snap *tikvx.Snapshot
	// ranges is nil for the whole table.
	ranges []tikvx.KeyRange
	// want has the selected rows of the whole table.
	want []orders.Order
	// afterFirst, if not nil, is called in the body of the loop for the first part.
	afterFirst func() error
}

// newTrial returns a trial without a variant for a new snapshot. The other client scans it, to leave the caches cold.
func (p *plans) newTrial(ctx context.Context) (t trial, err error) {
	if t.snap, err = p.db.Snapshot(ctx); err != nil {
		return t, err
	}
	t.want, err = p.table.Scan(ctx, p.other.SnapshotAt(t.snap.TS()), minAmount)
	return t, err
}

// tryEach runs a trial in several variants.
func (p *plans) tryEach(ctx context.Context, t trial, list ...variant) error {
	for _, t.variant = range list {
		if _, err := p.try(ctx, t); err != nil {
			return err
		}
	}
	return nil
}

// try runs a query, checks its rows and the ranges of its parts, and returns the parts.
func (p *plans) try(ctx context.Context, t trial) (parts []query.Part, err error) {
	plan, err := p.table.Filter(minAmount, t.descending)
	if t.sum {
		plan, err = p.table.Sum(minAmount)
	}
	if err != nil {
		return nil, err
	}
	ranges := t.ranges
	if ranges == nil {
		ranges = []tikvx.KeyRange{p.table.Range()}
	}
	for part, err := range query.Coprocess(ctx, t.snap, plan, ranges, t.options...) {
		if err == nil && len(parts) == 0 && t.afterFirst != nil {
			err = t.afterFirst()
		}
		if err != nil {
			return parts, fmt.Errorf("%s: %w", t.name, err)
		}
		parts = append(parts, part)
	}
	want := slices.DeleteFunc(slices.Clone(t.want), func(o orders.Order) bool {
		return !slices.ContainsFunc(ranges, func(r tikvx.KeyRange) bool { return r.Contains(p.table.Key(o.ID)) })
	})
	err = errors.Join(t.expectRows(parts, want), expectCovered(parts, ranges))
	if t.ranges == nil && len(parts) < t.minParts {
		err = errors.Join(err, fmt.Errorf("only %d parts", len(parts)))
	}
	if err != nil {
		return parts, fmt.Errorf("%s: %w", t.name, err)
	}
	return parts, nil
}

// expectRows compares the results of a query with the rows of a scan. It may reorder want.
func (v variant) expectRows(parts []query.Part, want []orders.Order) (err error) {
	var got []orders.Order
	totals, wantTotals := orders.Totals{}, orders.Totals{}
	for _, part := range parts {
		switch {
		case v.sum:
			err = totals.AddResult(part.Data)
		case v.streamed:
			got, err = appendStreamed(got, part.Data)
		default:
			got, err = orders.AppendOrders(got, part.Data)
		}
		if err != nil {
			return err
		}
	}
	switch {
	case v.sum:
		for _, o := range want {
			wantTotals.Add(o.Customer, orders.Total{Orders: 1, Amount: o.Amount})
		}
		if !maps.Equal(totals, wantTotals) {
			return fmt.Errorf("the totals of %d customers differ from a scan's of %d", len(totals), len(wantTotals))
		}
		return nil
	case v.descending:
		slices.Reverse(want)
	case !v.ordered:
		slices.SortFunc(got, func(a, b orders.Order) int { return int(a.ID - b.ID) })
	}
	if !slices.Equal(got, want) {
		return fmt.Errorf("%d rows differ from the %d rows of a scan", len(got), len(want))
	}
	return nil
}

// appendStreamed appends the orders in a tipb.StreamResponse. Streams encode values one by one, whichever encoding the
// plan asks for.
func appendStreamed(list []orders.Order, result []byte) ([]orders.Order, error) {
	var response tipb.StreamResponse
	var chunk tipb.Chunk
	if err := errors.Join(response.Unmarshal(result), chunk.Unmarshal(response.Data)); err != nil {
		return nil, err
	}
	if response.Error != nil {
		return nil, errors.New(response.Error.Msg)
	}
	const intFlag, intSize = 3, 9
	for row := range slices.Chunk([]byte(chunk.RowsData), 3*intSize) {
		if len(row) != 3*intSize || row[0] != intFlag || row[intSize] != intFlag || row[2*intSize] != intFlag {
			return nil, fmt.Errorf("%x is no row of three integers", row)
		}
		at := func(i int) int64 { return int64(binary.BigEndian.Uint64(row[i*intSize+1:]) ^ 1<<63) }
		list = append(list, orders.Order{ID: at(0), Customer: at(1), Amount: at(2)})
	}
	return list, nil
}

// expectCovered checks that each key of the ranges is in exactly one part. The ranges must not touch each other.
func expectCovered(parts []query.Part, ranges []tikvx.KeyRange) error {
	var pieces, joined []tikvx.KeyRange
	for _, part := range parts {
		pieces = append(pieces, part.Ranges...)
	}
	slices.SortFunc(pieces, func(a, b tikvx.KeyRange) int { return bytes.Compare(a.Start, b.Start) })
	for _, r := range pieces {
		if n := len(joined); n > 0 && bytes.Equal(joined[n-1].End, r.Start) {
			joined[n-1].End = r.End
		} else {
			joined = append(joined, r)
		}
	}
	equal := func(a, b tikvx.KeyRange) bool { return bytes.Equal(a.Start, b.Start) && bytes.Equal(a.End, b.End) }
	if !slices.EqualFunc(joined, ranges, equal) {
		return fmt.Errorf("the parts cover %d ranges that differ from the query's %d", len(joined), len(ranges))
	}
	return nil
}
