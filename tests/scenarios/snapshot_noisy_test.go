package scenarios_test

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

func TestNoisyGroupReadsAtTheLeaderWhileItIsBlamed(t *testing.T) {
	t.Parallel()
	c := newZonedCluster(t)
	leader, ts := c.leader(0), c.now()
	storesOf := func(group string) []ports.StoreID {
		return c.readAll(c.db, ts, app.ReplicaRead(app.Follower), app.ResourceGroup(group), app.Unlimited())
	}
	sleep := func(d time.Duration) { c.do(func(context.Context) { c.w.Current().Sleep(d) }) }
	c.w.ReportNoisyGroups(leader, "noisy")
	sleep(time.Second)
	require.Equal(t, map[ports.StoreID][]string{leader: {"noisy"}}, c.db.Health().NoisyGroups)
	require.Equal(t, []ports.StoreID{leader}, slices.Compact(storesOf("noisy")))
	require.NotContains(t, storesOf("quiet"), leader)
	sleep(ports.HealthFeedbackTTL)
	require.Nil(t, c.db.Health().NoisyGroups)
	require.NotContains(t, storesOf("noisy"), leader)
}

func TestBusyWritesDoNotMoveReads(t *testing.T) {
	t.Parallel()
	c, rejected := newZonedCluster(t), 0
	intercept(c.w, "client", ports.VerbPrewrite, func(x *sim.Exchange) {
		if x.To.Store == c.leader(0) && rejected < 2 {
			rejected++
			x.AnswerRegionError(ports.RegionFault{Kind: ports.FaultServerIsBusy, Text: "scheduler is busy"})
		}
	})
	intercept(c.w, "client", ports.VerbGet, func(x *sim.Exchange) {
		if x.Header.ReplicaRead {
			t.Errorf("a replica read goes to store %d", x.To.Store)
		}
	})
	writer := c.start(func(ctx context.Context) { require.NoError(t, put(ctx, c.db, "w", "1")) })
	require.Zero(t, c.readFor(c.db, 5*time.Second, taskTimeout, app.ReplicaRead(app.PreferLeader)).failed)
	c.await(writer)
	require.Equal(t, 2, rejected)
}
