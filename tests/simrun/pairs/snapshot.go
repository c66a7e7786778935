package pairs

import (
	"bytes"
	"context"
	"errors"
	"io"
	"slices"
	"time"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/query"
	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/simrun/verdict"
)

// snapshotRead is a call of a snapshot.
type snapshotRead func(*caller, *step, *app.Snapshot) ([]read, error)

// reading returns a call that gets a snapshot from the step's source and reads it. With a cache it reads twice.
func reading(f snapshotRead) func(*caller, *step) error {
	return func(c *caller, s *step) error {
		opts := build[app.SnapshotOption](c.site(s), s.options)
		early := opts[:s.arg/3%(len(opts)+1)]
		return c.withSnapshot(s.source, early, func(snap *app.Snapshot) error {
			snap = snap.With(opts[len(early):]...)
			err := c.readSnapshot(s, snap, f)
			if err == nil && (s.has("CacheReads") || s.has("CacheResults")) {
				err = c.readSnapshot(s, snap, f)
			}
			return err
		})
	}
}

func (c *caller) withSnapshot(source string, opts []app.SnapshotOption, f func(*app.Snapshot) error) (err error) {
	acknowledged := c.acknowledged[""]
	fresh := func(_ context.Context, snap *app.Snapshot) error {
		if snap.TS() < acknowledged {
			c.failf(verdict.FreshReads, "stale snapshot: at %d, after a commit at %d", snap.TS(), acknowledged)
		}
		return f(snap)
	}
	ts := c.txn.start
	switch source {
	case "Client.View":
		return c.db.View(c.ctx, fresh, opts...)
	case "Client.Snapshot":
		snap, err := c.db.Snapshot(c.ctx, opts...)
		if err != nil {
			return err
		}
		return fresh(c.ctx, snap)
	case "Txn.Snapshot":
		snap := c.txn.Snapshot(opts...)
		if !c.scopes.txn.has("Serializable") { // with it, the snapshot has no timestamp and rejects all reads
			v := c.txnView()
			v.from, v.to = max(v.from, snap.TS()), min(v.to, snap.TS())
		}
		return f(snap)
	case "Client.StaleTimestamp":
		ts, err = c.db.StaleTimestamp(c.ctx)
		for errors.Is(err, app.ErrUnavailable) && c.world.Now().Sub(0) < healthyBound { // no store has resolved one yet
			c.world.Current().Sleep(200 * time.Millisecond)
			ts, err = c.db.StaleTimestamp(c.ctx)
		}
	case "Client.TimestampBefore":
		ts, err = c.db.TimestampBefore(c.ctx, 3*time.Millisecond)
	}
	if err != nil {
		return err
	}
	return f(c.db.SnapshotAt(ts, opts...))
}

// readSnapshot reads a snapshot with f, and records the reads for the final check. If a read with ReadCommittedChecked
// fails with a conflict, it reads again in a new snapshot without that option.
func (c *caller) readSnapshot(s *step, snap *app.Snapshot, f snapshotRead) error {
	reads, err := f(c, s, snap)
	isolation := lastOf(s.options, "ReadCommitted", "ReadCommittedChecked")
	if c.isCheckedConflict(s, err) {
		if snap, err = c.db.Snapshot(c.ctx); err == nil {
			reads, err = f(c, s, snap)
		}
	}
	if isolation != "ReadCommitted" {
		c.newView(snap.TS(), snap.TS(), reads...)
		return err
	}
	for _, r := range reads {
		c.newView(0, snap.TS(), r)
	}
	return err
}

// isCheckedConflict reports whether a read with ReadCommittedChecked has failed with a conflict. If so, it also checks
// the error's key.
func (c *caller) isCheckedConflict(s *step, err error) bool {
	var e *app.Error
	if lastOf(s.options, "ReadCommitted", "ReadCommittedChecked") != "ReadCommittedChecked" ||
		!errors.As(err, &e) || e.Code != app.ErrConflict {
		return false
	}
	keys := s.keys
	if slices.Contains(s.call.takes, scanOption) {
		keys = s.scanned(c.keys)
	}
	if c.checkErrorKey(e, func(k string) bool { return slices.Contains(keys, k) }); e.Key == nil &&
		s.call.names[0] != "Coprocess" { // the coprocessor reports the conflict as a text
		c.failf(verdict.ErrorKey, "Error.Key is missing: %v", e)
	}
	return true
}

func snapshotGet(c *caller, s *step, snap *app.Snapshot) ([]read, error) {
	data, err := snap.Get(c.ctx, []byte(s.key()))
	return readOfGet(s.key(), data, err)
}

func snapshotExists(c *caller, s *step, snap *app.Snapshot) ([]read, error) {
	found, err := snap.Exists(c.ctx, []byte(s.key()))
	if err != nil {
		return nil, err
	}
	return []read{{key: s.key(), found: found, unseen: true}}, nil
}

func snapshotBatchGet(c *caller, s *step, snap *app.Snapshot) ([]read, error) {
	pairs, err := snap.BatchGet(c.ctx, byteKeys(s.keys))
	if err != nil {
		return nil, err
	}
	return c.readsOfBatch(s.keys, pairs), nil
}

func snapshotGetVersion(c *caller, s *step, snap *app.Snapshot) ([]read, error) {
	v, err := snap.GetVersion(c.ctx, []byte(s.key()))
	reads, err := readOfGet(s.key(), v.Value, err)
	return dated(reads, []app.Version{v}), err
}

func snapshotBatchGetVersions(c *caller, s *step, snap *app.Snapshot) ([]read, error) {
	versions, err := snap.BatchGetVersions(c.ctx, byteKeys(s.keys))
	if err != nil {
		return nil, err
	}
	return dated(c.readsOfBatch(s.keys, pairsOf(versions)), versions), nil
}

func snapshotScan(c *caller, s *step, snap *app.Snapshot) ([]read, error) {
	pairs, err := collect(snap.Scan(c.ctx, c.scanOptions(s)...))
	if err != nil {
		return nil, err
	}
	return c.readsOfScan(s, c.keys, pairs), nil
}

func snapshotIterate(c *caller, s *step, snap *app.Snapshot) ([]read, error) {
	pairs, err := drain(snap.Iterator(c.ctx, c.scanOptions(s)...))
	if err != nil {
		return nil, err
	}
	return c.readsOfScan(s, c.keys, pairs), nil
}

func snapshotScanVersions(c *caller, s *step, snap *app.Snapshot) ([]read, error) {
	versions, err := collect(snap.ScanVersions(c.ctx, c.scanOptions(s)...))
	if err != nil {
		return nil, err
	}
	return dated(c.readsOfScan(s, c.keys, pairsOf(versions)), versions), nil
}

func pairsOf(versions []app.Version) (pairs []app.KV) {
	for _, v := range versions {
		pairs = append(pairs, app.KV{Key: v.Key, Value: v.Value})
	}
	return pairs
}

// dated adds the commit timestamps of versions to the reads that have found them.
func dated(reads []read, versions []app.Version) []read {
	for i := range reads {
		if reads[i].found {
			reads[i].ts, versions = max(versions[0].TS, 1), versions[1:]
		}
	}
	return reads
}

func snapshotHold(c *caller, s *step, snap *app.Snapshot) ([]read, error) {
	hold, err := snap.Hold(c.ctx)
	if err != nil {
		return nil, err
	}
	reads, err := snapshotGet(c, s, snap)
	select {
	case <-hold.Lost():
		c.failf(verdict.GC, "the hold is lost")
	default:
	}
	if releaseErr := hold.Release(c.ctx); err == nil {
		err = releaseErr
	}
	return reads, err
}

// coprocess runs a plan that returns the pairs of the step's keys, each in a range of its own.
func coprocess(c *caller, s *step, snap *app.Snapshot) ([]read, error) {
	plan, keys := query.Plan{Kind: query.PlanDAG, Data: []byte(sim.PlanAscending)}, slices.Clone(s.keys)
	if s.has("Descending") {
		plan.Data = []byte(sim.PlanDescending)
		slices.Reverse(keys)
	}
	var ranges []app.KeyRange
	for _, k := range s.keys {
		ranges = append(ranges, app.PrefixRange([]byte(k)))
	}
	var pairs []app.KV
	for part, err := range query.Coprocess(c.ctx, snap, plan, ranges, build[query.PlanOption](c.site(s), s.options)...) {
		if err != nil {
			return nil, err
		}
		list, err := sim.PlanPairs(slices.Clone(part.Data))
		if err != nil {
			return nil, err
		}
		for _, kv := range list {
			pairs = append(pairs, app.KV{Key: bytes.TrimPrefix(kv.Key, []byte(c.prefix)), Value: kv.Value})
		}
	}
	if !s.has("InOrder") && !s.has("Descending") {
		slices.SortFunc(pairs, func(a, b app.KV) int { return bytes.Compare(a.Key, b.Key) })
	}
	return c.readsOfBatch(keys, pairs), nil
}

func (c *caller) getNewest(s *step) error {
	k, from := s.key(), c.acknowledged[s.key()]
	data, err := c.db.Get(c.ctx, []byte(k), build[app.SnapshotOption](c.site(s), s.options)...)
	if c.isCheckedConflict(s, err) {
		data, err = c.db.Get(c.ctx, []byte(k))
	}
	if lastOf(s.options, "ReadCommitted", "ReadCommittedChecked") == "ReadCommitted" {
		from = 0
	}
	reads, err := readOfGet(k, data, err)
	c.newView(from, c.latest(), reads...)
	return err
}

// beginAnother reads in a second transaction, which has the client's defaults.
func (c *caller) beginAnother(s *step) error {
	tx, err := c.db.Begin(c.ctx)
	if err != nil {
		return err
	}
	data, err := tx.Get(c.ctx, []byte(s.key()))
	reads, err := readOfGet(s.key(), data, err)
	c.newView(tx.StartTS(), tx.StartTS(), reads...)
	return errors.Join(err, tx.Rollback(c.ctx))
}

// deleteOwnRange writes the caller's own keys, and deletes their range.
func (c *caller) deleteOwnRange(s *step) error {
	err := c.db.Update(c.ctx, func(_ context.Context, tx *app.Txn) error {
		return errors.Join(tx.Put([]byte(c.own[0]), []byte(c.newValue())), tx.Put([]byte(c.own[1]), []byte(c.newValue())))
	})
	if err != nil {
		return err
	}
	c.progress = app.RangeReport{}
	own := app.KeyRange{Start: []byte(c.own[0]), End: key.Next([]byte(c.own[1]))}
	report, err := c.db.DeleteRange(c.ctx, own, build[app.RangeOption](c.site(s), s.options)...)
	if err != nil {
		return err
	}
	if c.expect("the number of deleted keys", report.Items, len(c.own)); s.has("OnProgress") {
		c.expect("the reported number of deleted keys", c.progress.Items, len(c.own))
	}
	c.newView(c.latest(), c.latest(), read{key: c.own[0]}, read{key: c.own[1]})
	return nil
}

func (c *caller) split(s *step) error {
	_, err := c.db.Admin().SplitRegions(c.ctx, [][]byte{[]byte(s.key())}, build[app.SplitOption](c.site(s), s.options)...)
	hasty := lastOf(s.options, "Scatter", "ScatterWithoutWaiting") == "ScatterWithoutWaiting"
	if hasty && !c.healthy() && errors.Is(err, app.ErrRejected) {
		return errSkipped // an outage of PD can outlast the three seconds for which the scatter is retried
	}
	bound := c.world.Boundary([]byte(c.prefix + s.key()))
	if err == nil && c.plan.weather == calm &&
		!slices.ContainsFunc(c.world.Regions(), func(r ports.Region) bool { return bytes.Equal(r.Range.Start, bound) }) {
		c.failf(verdict.Documented, "no region starts at the key")
	}
	return err
}

// inspectClient makes the calls that report a client's state.
func (c *caller) inspectClient(*step) error {
	if err := c.db.Ping(c.ctx); err != nil {
		return err
	}
	before := c.world.Allocated()
	ts, err := c.db.Timestamp(c.ctx)
	if err != nil {
		return err
	}
	record, err := io.ReadAll(c.db.FlightRecord())
	c.expect("whether there is a flight record", len(record) > 0, c.scopes.client.has("WithFlightRecorder"))
	c.expect("whether the limits are the client's own", c.db.Limits().Txn < 1<<20, c.scopes.client.has("WithLimits"))
	c.expect("whether there is a keyspace", c.db.Keyspace() == keyspaceName, c.scopes.client.has("WithKeyspace"))
	c.expect("the number of cached regions", len(c.db.CachedRegions(1000)), c.db.Usage().Regions)
	select {
	case <-c.db.Done():
		c.failf(verdict.Documented, "an open client is done")
	default:
	}
	if c.db.Health(); ts <= before {
		c.failf(verdict.FreshReads, "the timestamp %d is not above %d", ts, before)
	}
	for _, w := range c.db.Waiting() {
		if !slices.Contains(c.keys, string(w.Key)) {
			c.failf(verdict.Documented, "a wait has the unknown key %q", w.Key)
		}
	}
	return err
}
