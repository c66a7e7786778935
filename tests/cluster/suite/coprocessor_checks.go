package suite

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/pingcap/tipb/go-tipb"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/app/query"
	"github.com/tikvx/tikvx/examples/pushdown/orders"
)

// shortBounds queries ranges whose end is their start plus one. A table scan takes such a range for a single key.
func (p *plans) shortBounds(ctx context.Context) error {
	if err := p.newTable(ctx); err != nil {
		return err
	}
	t, err := p.newTrial(ctx)
	if err != nil {
		return err
	}
	list := []variant{plain, paged, pagedDescending, streamed, streamedDescending}
	// An aggregation reads 1024 rows at a time, so only a region as large as the table has several pages of sums.
	sumPages := pagedSum
	sumPages.minParts = 2
	if err := p.tryEach(ctx, t, append(list, sumPages)...); err != nil {
		return fmt.Errorf("in one region: %w", err)
	}
	// Without their last byte, the keys of the rows 256 and 512 are a key and that key plus one.
	short := func(id int64) []byte { k := p.table.Key(id); return k[:len(k)-1] }
	if _, err := p.other.Admin().SplitRegions(ctx, [][]byte{short(256), short(512)}); err != nil {
		return err
	}
	return p.tryEach(ctx, t, append(list, byStore)...)
}

// options runs every variant on a whole table, and on ranges with gaps and single rows.
func (p *plans) options(ctx context.Context) error {
	if err := p.newTable(ctx, 100, 101, 500, 900, 5000); err != nil {
		return err
	}
	t, err := p.newTrial(ctx)
	if err != nil {
		return err
	}
	if err := p.tryEach(ctx, t, variants...); err != nil {
		return err
	}
	add := func(from, to int64) {
		t.ranges = append(t.ranges, tikvx.KeyRange{Start: p.table.Key(from), End: p.table.Key(to)})
	}
	add(-5, 70)
	for id := int64(72); id < 600; id += 2 {
		add(id, id+1)
	}
	add(610, 950)
	add(1000, 1001)
	add(1300, 1301)
	if err := p.tryEach(ctx, t, variants...); err != nil {
		return fmt.Errorf("with gaps: %w", err)
	}
	var cost tikvx.Cost
	t.snap, t.ranges = p.db.SnapshotAt(t.snap.TS(), tikvx.ReportCost(&cost)), nil
	t.variant = plain.with(query.ByStore(8), query.Tasks(1))
	parts, err := p.try(ctx, t)
	var work tikvx.Work
	for _, part := range parts {
		work.Add(part.Work)
	}
	if err == nil && (cost.Requests >= len(parts) || work.Keys != tableRows || cost.Work.Keys != tableRows) {
		err = fmt.Errorf("by store: %d parts that read %d keys cost %+v", len(parts), work.Keys, cost)
	}
	return err
}

// cache repeats queries at later timestamps, before and after a write.
func (p *plans) cache(ctx context.Context) error {
	for _, v := range []variant{plain, paged, pagedDescending, pagedSum} {
		v = v.with(query.CacheResults(query.NewResultCache(1 << 20)))
		var before trial
		// uncached runs a trial, and returns the number of regions that have run the plan.
		uncached := func(t trial) (int, error) {
			t.variant = v
			parts, err := p.try(ctx, t)
			regions := map[uint64]bool{}
			for _, part := range parts {
				if !part.Cached {
					regions[uint64(part.Region.ID)] = true
				}
			}
			return len(regions), err
		}
		// A region's data version also changes with its leader, so the query may need a few rounds.
		err := poll(ctx, v.name+": all parts are cached", func() (done bool, err error) {
			if before, err = p.newTrial(ctx); err != nil {
				return false, err
			}
			n, err := uncached(before)
			return n == 0, err
		})
		if err != nil {
			return err
		}
		o := orders.Order{ID: 700, Amount: int64(before.snap.TS()) % 1e6}
		if err := put(ctx, p.other, string(p.table.Key(o.ID)), string(o.Value())); err != nil {
			return err
		}
		after, err := p.newTrial(ctx)
		if err != nil {
			return err
		}
		for _, t := range []trial{after, before} {
			if n, err := uncached(t); err != nil || n == 0 {
				return errors.Join(err, fmt.Errorf("%s: %d regions ran the plan after a write", v.name, n))
			}
		}
	}
	return nil
}

// poll calls done until it returns true or an error.
func poll(ctx context.Context, what string, done func() (bool, error)) error {
	for {
		if ok, err := done(); ok || err != nil {
			return err
		}
		if err := sleep(ctx, time.Second); err != nil {
			return fmt.Errorf("wait until %s: %w", what, err)
		}
	}
}

func (p *plans) buckets(ctx context.Context) error {
	t, err := p.newTrial(ctx)
	if err != nil {
		return err
	}
	t.variant = plain.with(query.ByBucket())
	// PD reports buckets once it has read the stores' configuration, which it does every minute.
	err = poll(ctx, "a query has more parts than regions", func() (bool, error) {
		parts, err := p.try(ctx, t)
		regions := map[uint64]bool{}
		for _, part := range parts {
			regions[uint64(part.Region.ID)] = true
		}
		return len(parts) >= 2*len(regions), err
	})
	if err != nil {
		return err
	}
	for i, v := range []variant{pagedDescending, streamed, byStore, pagedSum} {
		// The split makes the cached buckets obsolete.
		t.afterFirst = func() error { return p.split(ctx, 800-50*int64(i)) }
		if err := p.tryEach(ctx, t, v.with(query.ByBucket())); err != nil {
			return err
		}
	}
	return nil
}

func (p *plans) replicas(ctx context.Context) error {
	t, err := p.newTrial(ctx)
	if err != nil {
		return err
	}
	ts, list := t.snap.TS(), []variant{plain, pagedDescending, streamed, plain.with(query.ByBucket())}
	for _, option := range []tikvx.SnapshotOption{tikvx.StaleRead(), tikvx.ReplicaRead(tikvx.Mixed)} {
		t.snap = p.db.SnapshotAt(ts, option)
		if err := p.tryEach(ctx, t, list...); err != nil {
			return err
		}
	}
	if p.MoveLeaders == nil {
		return nil
	}
	if err := p.MoveLeaders(ctx); err != nil {
		return err
	}
	// One store now leads all regions.
	for _, option := range []tikvx.SnapshotOption{tikvx.StaleRead(), tikvx.ReplicaRead(tikvx.Follower)} {
		for _, t.variant = range list {
			t.snap = p.db.SnapshotAt(ts, option)
			err := poll(ctx, t.name+": several stores have run the plan", func() (bool, error) {
				parts, err := p.try(ctx, t)
				return slices.ContainsFunc(parts, func(part query.Part) bool { return part.Store != parts[0].Store }), err
			})
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// kinds checks the errors of plans, and a plan that is no DAG.
func (p *plans) kinds(ctx context.Context) error {
	t, err := p.newTrial(ctx)
	if err != nil {
		return err
	}
	table := []tikvx.KeyRange{p.table.Range()}
	failure := func(plan query.Plan, opts ...query.PlanOption) (err error) {
		for _, err = range query.Coprocess(ctx, t.snap, plan, table, opts...) {
			if err != nil {
				break
			}
		}
		return err
	}
	noExecutor := query.Plan{Kind: query.PlanDAG, Data: []byte{0x18, 0}}
	for _, v := range []variant{plain, paged, streamed, byStore} {
		var e *tikvx.Error
		if err := failure(noExecutor, v.options...); !errors.As(err, &e) || e.Code != tikvx.ErrRejected || e.Detail == "" {
			return fmt.Errorf("%s: a plan without executors: %v", v.name, err)
		}
	}
	for _, v := range []variant{paged, pagedDescending, streamed, streamedDescending} {
		otherWay, err := p.table.Filter(minAmount, !v.descending)
		if err == nil {
			err = expectError(failure(otherWay, v.options...), tikvx.ErrMisuse)
		}
		if err != nil {
			return fmt.Errorf("%s: a plan that scans the other way: %w", v.name, err)
		}
	}
	if err := p.checksum(ctx, t.snap); err != nil {
		return err
	}
	if err := put(ctx, p.other, string(p.table.Key(3)), string(orders.Order{}.Value())); err != nil {
		return err
	}
	t.snap = p.db.SnapshotAt(t.snap.TS(), tikvx.ReadCommittedChecked())
	for _, v := range []variant{plain, streamed, byStore} {
		if err := expectError(p.tryEach(ctx, t, v), tikvx.ErrConflict); err != nil {
			return fmt.Errorf("%s: a checked read of a newer version: %w", v.name, err)
		}
	}
	return nil
}

func (p *plans) checksum(ctx context.Context, snap *tikvx.Snapshot) error {
	data, err := new(tipb.ChecksumRequest).Marshal()
	if err != nil {
		return err
	}
	var rows uint64
	plan := query.Plan{Kind: query.PlanChecksum, Data: data}
	for part, err := range query.Coprocess(ctx, snap, plan, []tikvx.KeyRange{p.table.Range()}, query.ByStore(2)) {
		var response tipb.ChecksumResponse
		if err = errors.Join(err, response.Unmarshal(part.Data)); err != nil {
			return err
		}
		rows += response.TotalKvs
	}
	if rows != tableRows {
		return fmt.Errorf("the checksum covers %d rows", rows)
	}
	return nil
}

// changes splits regions and moves all leaders in the middle of each query.
func (p *plans) changes(ctx context.Context) error {
	if err := p.newTable(ctx, 300, 600, 900); err != nil {
		return err
	}
	t, err := p.newTrial(ctx)
	if err != nil {
		return err
	}
	for i, v := range []variant{streamed, byStore, pagedDescending, pagedSum.with(query.Tasks(1))} {
		t.afterFirst = func() error {
			err := p.split(ctx, 150+int64(i), 1100+int64(i))
			if err == nil && p.MoveLeaders != nil {
				err = p.MoveLeaders(ctx)
			}
			return err
		}
		if err := p.tryEach(ctx, t, v); err != nil {
			return err
		}
	}
	return nil
}

// lostStore kills the store that leads all regions, while its streams are open and others are still to come.
func (p *plans) lostStore(ctx context.Context) error {
	if err := p.MoveLeaders(ctx); err != nil {
		return err
	}
	t, err := p.newTrial(ctx)
	if err != nil {
		return err
	}
	t.afterFirst = func() error {
		p.KillLeader()
		return nil
	}
	return p.tryEach(ctx, t, streamed)
}

// safePoint advances the safe point past a query that has returned its first part.
func (p *plans) safePoint(ctx context.Context) error {
	t, err := p.newTrial(ctx)
	if err != nil {
		return err
	}
	t.afterFirst = func() error {
		now, err := p.other.Timestamp(ctx)
		if err != nil {
			return err
		}
		return p.AdvanceSafePoint(ctx, uint64(now))
	}
	if err := expectError(p.tryEach(ctx, t, paged), tikvx.ErrTooOld); err != nil {
		return err
	}
	t.afterFirst = nil
	return expectError(p.tryEach(ctx, t, streamed), tikvx.ErrTooOld)
}
