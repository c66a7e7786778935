package scenarios_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/query"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// lockKind is a state in which a writer has left its keys.
type lockKind struct {
	name string
	// plant writes "new" to the keys. value is what a later read returns.
	plant func(c *cluster, primary string, others []string)
	value string
}

func lockKinds() [5]lockKind {
	twoPhase := func(ttl time.Duration, commit bool) func(*cluster, string, []string) {
		return func(c *cluster, primary string, others []string) {
			c.plantLocks(leftover{primary: primary, keys: others, value: "new", ttl: ttl, commit: commit})
		}
	}
	return [...]lockKind{
		{"no lock", func(*cluster, string, []string) {}, "old"},
		{"dead writer", twoPhase(time.Second, false), "old"},
		{"dead writer that has committed", twoPhase(time.Second, true), "new"},
		{"dead async commit", func(c *cluster, primary string, others []string) {
			c.plantAsyncLocks(time.Second, "new", primary, others...)
		}, "new"},
		{"live writer", twoPhase(time.Hour, false), "old"},
	}
}

// lockedCall calls a client whose PD and stores are one round trip away, with one key in each of 40 regions.
type lockedCall struct {
	*cluster
	caller *app.Client
	keys   [][]byte
	// value is the value that reads must return.
	value string
	// reader is a serializable transaction that has read the keys before they were locked.
	reader *app.Txn
}

const lockedRoundTrip = 30 * time.Millisecond

func newLockedCall(t *testing.T, kind lockKind) *lockedCall {
	var keys, pairs []string
	for i := range 40 {
		keys, pairs = append(keys, fmt.Sprintf("k%02d", i)), append(pairs, fmt.Sprintf("k%02d=old", i))
	}
	c := &lockedCall{cluster: newCluster(t, keys[1:]...), keys: keyList(keys...), value: kind.value}
	c.put(pairs...)
	c.caller, _ = c.client("caller", app.WithKnobs(sm.DefaultKnobs()))
	c.must(func(ctx context.Context) (err error) {
		if c.reader, err = c.caller.Begin(ctx, app.Serializable()); err != nil {
			return err
		}
		return errors.Join(errorOf(c.reader.BatchGet(ctx, c.keys)), putPairs(c.reader, "z=z"))
	})
	kind.plant(c.cluster, keys[39], keys[:39])
	c.do(func(context.Context) { c.w.Current().Sleep(2 * time.Second) })
	c.w.DelayPD("caller", lockedRoundTrip)
	intercept(c.w, "caller", ports.VerbNone, func(x *sim.Exchange) { x.Delay(lockedRoundTrip) })
	return c
}

// roundTrips returns the number of round trips for which call waits.
func (c *lockedCall) roundTrips(call func(*lockedCall, context.Context) error) int {
	return int(c.must(func(ctx context.Context) error { return call(c, ctx) }) / lockedRoundTrip)
}

// view runs read in a new snapshot, and checks the values that it returns.
func (c *lockedCall) view(ctx context.Context, read func(*app.Snapshot) (app.Pairs, error)) error {
	return c.caller.View(ctx, func(_ context.Context, s *app.Snapshot) error {
		got, err := read(s)
		var want app.Pairs
		for _, k := range c.keys {
			want = append(want, app.KV{Key: k, Value: b(c.value)})
		}
		if err == nil && formatPairs(got) != formatPairs(want) {
			return fmt.Errorf("read %s", formatPairs(got))
		}
		return err
	})
}

// gets reads every other key through a view of the snapshot.
func (c *lockedCall) gets(ctx context.Context) error {
	return c.view(ctx, func(s *app.Snapshot) (pairs app.Pairs, _ error) {
		for i, k := range c.keys {
			from := s
			if i%2 == 0 {
				from = s.With(app.NotFillCache())
			}
			value, err := from.Get(ctx, k)
			if err != nil {
				return nil, err
			}
			pairs = append(pairs, app.KV{Key: k, Value: value})
		}
		return pairs, nil
	})
}

func (c *lockedCall) scanAll(ctx context.Context) error {
	return c.view(ctx, func(s *app.Snapshot) (app.Pairs, error) { return collect(s.Scan(ctx)) })
}

func (c *lockedCall) batchGet(ctx context.Context) error {
	return c.view(ctx, func(s *app.Snapshot) (app.Pairs, error) { return s.BatchGet(ctx, c.keys) })
}

func (c *lockedCall) batchGetVersions(ctx context.Context) error {
	return c.view(ctx, func(s *app.Snapshot) (pairs app.Pairs, _ error) {
		versions, err := s.BatchGetVersions(ctx, c.keys)
		for _, v := range versions {
			pairs = append(pairs, app.KV{Key: v.Key, Value: v.Value})
		}
		return pairs, err
	})
}

func (c *lockedCall) query(ctx context.Context) error {
	return c.caller.View(ctx, func(ctx context.Context, s *app.Snapshot) error {
		plan := query.Plan{Kind: query.PlanDAG, Data: []byte(sim.PlanAscending)}
		return loopError(query.Coprocess(ctx, s, plan, []app.KeyRange{keyRange("k", "l")}, query.Tasks(64)))
	})
}

func (c *lockedCall) serializableCommit(ctx context.Context) error {
	_, err := c.reader.Commit(ctx)
	switch {
	case c.value == "old":
		return err
	case !errors.Is(err, app.ErrConflict):
		return fmt.Errorf("no conflict: %w", err)
	}
	return nil
}

func (c *lockedCall) prewrite(ctx context.Context) error {
	return c.caller.Update(ctx, func(_ context.Context, tx *app.Txn) error { return putAll(tx, c.keys) })
}

func (c *lockedCall) lockAll(ctx context.Context) error {
	return c.caller.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
		return errorOf(tx.Lock(ctx, c.keys))
	}, app.Pessimistic())
}

// Each call waits for a bounded number of round trips, including those for its timestamps, if a writer has locked one
// key in each of 40 regions.
func TestRoundTripsAmongLocks(t *testing.T) {
	t.Parallel()
	const waits = 0 // a write waits until the live writer ends
	for name, row := range map[string]struct {
		call func(*lockedCall, context.Context) error
		// most is parallel to lockKinds.
		most [5]int
	}{
		"gets":                {(*lockedCall).gets, [...]int{41, 44, 44, 46, 44}},
		"scan":                {(*lockedCall).scanAll, [...]int{41, 44, 44, 46, 44}},
		"batch get":           {(*lockedCall).batchGet, [...]int{2, 5, 5, 7, 5}},
		"batch get versions":  {(*lockedCall).batchGetVersions, [...]int{2, 5, 8, 11, 5}},
		"query":               {(*lockedCall).query, [...]int{2, 5, 5, 7, 5}},
		"serializable commit": {(*lockedCall).serializableCommit, [...]int{4, 7, 6, 8, 7}},
		"prewrite":            {(*lockedCall).prewrite, [...]int{5, 9, 9, 13, waits}},
		"pessimistic lock":    {(*lockedCall).lockAll, [...]int{7, 43, 43, 44, waits}},
	} {
		for i, kind := range lockKinds() {
			if row.most[i] == waits {
				continue
			}
			t.Run(name+"/"+kind.name, func(t *testing.T) {
				require.LessOrEqual(t, newLockedCall(t, kind).roundTrips(row.call), row.most[i])
			})
		}
	}
}

// If a lock comes back although the request has listed it, the read removes the lock itself.
func TestReadsEndIfStoresIgnoreTheListsOfLocks(t *testing.T) {
	t.Parallel()
	kinds := lockKinds()
	for name, read := range map[string]func(*lockedCall, context.Context) error{
		"batch get": (*lockedCall).batchGet, "query": (*lockedCall).query, "scan": (*lockedCall).scanAll,
	} {
		for _, kind := range kinds[1:3] {
			t.Run(name+"/"+kind.name, func(t *testing.T) {
				c := newLockedCall(t, kind)
				c.w.Intercept(ports.VerbNone, func(x *sim.Exchange) { x.Header.ResolvedLocks, x.Header.CommittedLocks = nil, nil })
				before := len(c.seen)
				c.roundTrips(read)
				require.Less(t, len(c.seen)-before, 6*len(c.keys), "requests")
			})
		}
	}
}

// A checked read must report a lock that an earlier read at its timestamp has bypassed.
func TestCheckedReadBypassesNoLock(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	c.put("z=old")
	c.plantLocks(leftover{primary: "a", keys: []string{"z"}, value: "new", ttl: time.Minute})
	s := c.db.SnapshotAt(c.now())
	var err error
	c.must(func(ctx context.Context) error { return errorOf(s.Get(ctx, b("z"))) })
	c.do(func(ctx context.Context) { _, err = s.With(app.ReadCommittedChecked()).Get(ctx, b("z")) })
	require.ErrorIs(t, err, app.ErrConflict)
}
