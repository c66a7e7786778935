package embed_test

import (
	"context"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app"
)

// openWall opens a cluster in real time. The cluster is closed when the test ends.
func openWall(t *testing.T, config sim.Config) (*app.Client, *sim.Wall) {
	db, wall, err := embed.Open(config)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, db.Close(context.Background())) })
	return db, wall
}

func put(ctx context.Context, db *app.Client, key, value string) error {
	return db.Update(ctx, func(_ context.Context, tx *app.Txn) error { return tx.Put([]byte(key), []byte(value)) })
}

func TestEachClusterHasItsOwnIDAndTodaysTime(t *testing.T) {
	one, _ := openWall(t, sim.Config{})
	other, _ := openWall(t, sim.Config{})
	require.NotEqual(t, one.Admin().ClusterID(), other.Admin().ClusterID())
	now, err := one.Timestamp(t.Context())
	require.NoError(t, err)
	require.WithinDuration(t, time.Now(), now.Time(), time.Minute)

	epoch := time.Date(2020, 1, 1, 0, 0, 0, 0, time.UTC)
	fixed, _ := openWall(t, sim.Config{ClusterID: 7, Epoch: epoch.UnixMilli()})
	require.EqualValues(t, 7, fixed.Admin().ClusterID())
	now, err = fixed.Timestamp(t.Context())
	require.NoError(t, err)
	require.WithinDuration(t, epoch, now.Time(), time.Minute)
}

// Like TiKV, the simulated cluster rejects a transactional key whose encoded form exceeds 8 KiB.
func TestLongKeysAreRejected(t *testing.T) {
	db, _ := openWall(t, sim.Config{})
	const longest = 7279
	key := func(n int) string { return strings.Repeat("k", n) }
	require.NoError(t, put(t.Context(), db, key(longest), "v"))
	for _, n := range []int{longest + 1, 63 << 10} {
		require.ErrorIs(t, put(t.Context(), db, key(n), "v"), app.ErrTooLarge, n)
	}
}

// Calls finish even if the cluster runs its periodic work at the minimum intervals.
func TestCallsFinishWithMinimumIntervals(t *testing.T) {
	for name, config := range map[string]sim.Config{
		"safe timestamps": {SafeTSInterval: 1},
		"disturbances":    {Disturbance: sim.MinInterval, Faults: sim.FaultsOf(sim.FaultSplit)},
		"no disturbances": {Disturbance: 1},
	} {
		t.Run(name, func(t *testing.T) {
			db, _ := openWall(t, config)
			for range 10 {
				require.NoError(t, put(t.Context(), db, "k", "v"))
			}
		})
	}
}

// The memory of a closed client is freed even though its timers have not fired.
func TestClosedClientsAreFreed(t *testing.T) {
	_, wall := openWall(t, sim.Config{})
	const clients = 100
	inUse := func() uint64 {
		runtime.GC()
		var m runtime.MemStats
		runtime.ReadMemStats(&m)
		return m.HeapAlloc
	}
	round := func() {
		for range clients {
			db, err := embed.Client(wall, "client")
			require.NoError(t, err)
			require.NoError(t, put(t.Context(), db, "k", "v"))
			require.NoError(t, db.Close(t.Context()))
		}
	}
	round()
	before := inUse()
	began := time.Now()
	round()
	after := inUse()
	require.Less(t, time.Since(began), 20*time.Second, "the timers have fired meanwhile")
	require.Less(t, after, before+clients*4<<10, "each client keeps some 28 KiB until its timers fire")
}

// Cancelling an ordinary context rolls back a pipelined transaction, even if none of its calls is running.
func TestCancelRollsBackIdlePipelinedTxn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db, _, err := embed.Open(sim.Config{})
		require.NoError(t, err)
		defer func() { require.NoError(t, db.Close(t.Context())) }()
		ctx, cancel := context.WithCancel(t.Context())
		tx, err := db.Begin(ctx, app.Pipelined())
		require.NoError(t, err)
		require.NoError(t, tx.Put([]byte("k"), []byte("1")))
		require.NoError(t, tx.Flush(ctx))
		cancel()
		begin := time.Now()
		require.NoError(t, put(t.Context(), db, "k", "2"))
		require.Less(t, time.Since(begin), time.Second)
	})
}
