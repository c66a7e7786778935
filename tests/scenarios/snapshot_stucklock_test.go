package scenarios_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/query"
	"github.com/tikvx/tikvx/ports"
)

// readsOfLockedKeys returns every kind of read of the keys k and n.
func readsOfLockedKeys() map[string]func(context.Context, *app.Snapshot) error {
	return map[string]func(context.Context, *app.Snapshot) error{
		"get":     func(ctx context.Context, s *app.Snapshot) error { return errorOf(s.Get(ctx, b("k"))) },
		"version": func(ctx context.Context, s *app.Snapshot) error { return errorOf(s.GetVersion(ctx, b("k"))) },
		"batch get": func(ctx context.Context, s *app.Snapshot) error {
			return errorOf(s.BatchGet(ctx, keyList("k", "n")))
		},
		"scan":         func(ctx context.Context, s *app.Snapshot) error { return loopError(s.Scan(ctx)) },
		"reverse scan": func(ctx context.Context, s *app.Snapshot) error { return loopError(s.Scan(ctx, app.Reverse())) },
		"coprocessor": func(ctx context.Context, s *app.Snapshot) error {
			plan := query.Plan{Kind: query.PlanDAG, Data: []byte(sim.PlanAscending)}
			return loopError(query.Coprocess(ctx, s, plan, []app.KeyRange{keyRange("a", "z")}))
		},
	}
}

// newForgetfulCluster returns a cluster with a committed transaction's locks on k and n, in two regions. Its stores
// ignore the lists of transactions whose locks a read may bypass. It counts the reads in *reads.
func newForgetfulCluster(t *testing.T, reads *int) *cluster {
	c := newCluster(t, "m")
	c.plantLocks(leftover{primary: "a", keys: []string{"k", "n"}, value: "v", ttl: time.Minute, commit: true})
	for _, verb := range []ports.Verb{ports.VerbGet, ports.VerbBatchGet, ports.VerbScan, ports.VerbCoprocessor} {
		intercept(c.w, "client", verb, func(x *sim.Exchange) {
			x.Header.ResolvedLocks, x.Header.CommittedLocks = nil, nil
			*reads++
		})
	}
	return c
}

func TestReadBacksOffIfAStoreKeepsARemovedLock(t *testing.T) {
	t.Parallel()
	for name, read := range readsOfLockedKeys() {
		reads := 0
		c := newForgetfulCluster(t, &reads)
		intercept(c.w, "client", ports.VerbResolveLock, func(x *sim.Exchange) { x.Answer(&ports.ResolveLockReply{}) })
		snapshot := c.db.SnapshotAt(c.now())
		var err error
		c.do(func(ctx context.Context) { err = read(ctx, snapshot) })
		require.ErrorIs(t, err, context.DeadlineExceeded, name)
		const regions, shortestBackoff = 2, 250 * time.Millisecond
		require.Less(t, reads, regions*int(taskTimeout/shortestBackoff), name)
	}
}

// A listed lock that is reported again is removed. The transaction's next lock is no reason to wait either.
func TestReadDoesNotBackOffIfTheRemovalWorks(t *testing.T) {
	t.Parallel()
	for name, read := range readsOfLockedKeys() {
		c := newForgetfulCluster(t, new(int))
		var cost app.Cost
		snapshot := c.db.SnapshotAt(c.now(), app.ReportCost(&cost))
		c.must(func(ctx context.Context) error { return read(ctx, snapshot) })
		require.Zero(t, cost.Pauses, name)
	}
}

func TestReadOfTheNewestVersionRemovesAListedLock(t *testing.T) {
	t.Parallel()
	c := newForgetfulCluster(t, new(int))
	require.Equal(t, "k=v", c.getAt(ports.MaxTimestamp, "k"))
}
