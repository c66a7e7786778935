package scenarios_test

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// A write that a stale read has not seen must never commit at or below that read's timestamp.
func TestStaleReadsAreRepeatable(t *testing.T) {
	t.Parallel()
	t.Run("the leader is known", func(t *testing.T) { checkStaleReadIsRepeatable(t, false) })
	t.Run("another peer has been elected", func(t *testing.T) { checkStaleReadIsRepeatable(t, true) })
}

func checkStaleReadIsRepeatable(t *testing.T, leaderMoves bool) {
	c := newClusterWith(t, sim.Config{})
	leader := c.leader(0)
	near := leader
	if leaderMoves {
		near = leader%3 + 1
	}
	for id := ports.StoreID(1); id <= 3; id++ {
		c.w.SetStoreRecord(id, sim.StoreRecord{Labels: []ports.Label{{Key: "zone", Value: fmt.Sprint("z", id)}}})
	}
	writer, process := c.client("writer", app.FastCommits())
	reader, _ := c.client("reader", app.WithZone(fmt.Sprint("z", near)))
	c.must(func(ctx context.Context) error { return update(ctx, writer, "k=old") })
	c.must(func(ctx context.Context) error {
		_, err := reader.SnapshotAt(ports.MaxTimestamp).Get(ctx, []byte("k"))
		return err
	})
	c.w.Run(c.w.Now().Add(2*time.Second), nil) // the reader loads all stores

	var ts ports.Timestamp
	read := func(opts ...app.SnapshotOption) (value string) {
		c.must(func(ctx context.Context) error {
			v, err := reader.SnapshotAt(ts, opts...).Get(ctx, []byte("k"))
			value = string(v)
			return err
		})
		return value
	}
	// A stale read far above safe_ts makes the leader advance safe_ts. The leader does so again only for a read timestamp
	// that is 200 ms newer.
	ts = c.now()
	require.Equal(t, "old", read(app.StaleRead()))
	c.w.Run(c.w.Now().Add(20*time.Millisecond), nil)

	if leaderMoves {
		require.True(t, c.w.Transfer(c.w.Regions()[0].ID, near))
		c.must(func(ctx context.Context) error { return update(ctx, writer, "k=old") })
	}

	// Delay the prewrite.
	tx := c.begin(writer, "k=new")
	c.w.Freeze(process, near, sim.BothWays, 300*time.Millisecond)
	commit := c.start(func(ctx context.Context) {
		_, err := tx.Commit(ctx)
		require.NoError(t, err)
	})
	c.w.Run(c.w.Now().Add(100*time.Millisecond), nil)
	ts = c.now()
	require.Equal(t, "old", read(app.StaleRead()))
	c.await(commit)
	require.Equal(t, "old", read(), "the same snapshot, read again")
}

// The only store in the client's zone is down or has no replicas. StaleTimestamp then uses the whole cluster.
func TestStaleTimestampFallsBackFromAnUnusableZone(t *testing.T) {
	t.Parallel()
	for name, fail := range map[string]func(c *cluster, near ports.StoreID) ports.StoreID{
		"crashed": func(c *cluster, near ports.StoreID) ports.StoreID { c.w.Crash(near); return near },
		"a new store without replicas": func(c *cluster, near ports.StoreID) ports.StoreID {
			for id, r := ports.StoreID(1), c.w.Regions()[0]; ; id++ {
				if _, there := r.PeerOn(id); !there {
					return id
				}
			}
		},
	} {
		c := newZonedCluster(t)
		c.w.Run(c.w.Now().Add(3*time.Second), nil)
		near := fail(c, c.leader(0)%3+1)
		db, _ := c.client("reader", app.WithZone(fmt.Sprint("z", near)))
		c.do(func(ctx context.Context) {
			_, err := db.StaleTimestamp(ctx)
			assert.NoError(t, err, name)
		})
	}
}

// A hung store delays only the first StaleTimestamp calls. Applications call it every second.
func TestStaleTimestampSkipsHungStores(t *testing.T) {
	t.Parallel()
	c := newZonedCluster(t)
	c.w.Run(c.w.Now().Add(3*time.Second), nil)
	db, _ := c.client("reader")
	c.must(func(ctx context.Context) error { _, err := db.StaleTimestamp(ctx); return err })
	c.w.Hang(c.leader(0)%3 + 1)
	took := time.Duration(0)
	for range 10 {
		took = c.must(func(ctx context.Context) error { _, err := db.StaleTimestamp(ctx); return err })
		c.w.Run(c.w.Now().Add(time.Second), nil)
	}
	assert.Less(t, took, time.Second, "the tenth call")
}

// readAtStaleTimestamp reads the key "key" at the stale timestamp, and returns the age of that timestamp.
func readAtStaleTimestamp(w *simtest.World, db *app.Client) time.Duration {
	ts, err := db.StaleTimestamp(w.Context())
	w.NoErr(err)
	age := time.Since(ts.Time())
	_, err = db.SnapshotAt(ts, app.StaleRead()).Get(w.Context(), b("key"))
	w.NoErr(err)
	return age
}

func TestIsolatedStoreDoesNotStopTheStaleTimestamp(t *testing.T) {
	t.Parallel()
	for _, zone := range []string{"", "c"} {
		run(t, sim.Config{}, func(w *simtest.World, operator *app.Client) {
			labelZones(w, "a", "b", "c")
			var log bytes.Buffer
			db := w.Client("reader", app.WithZone(zone), app.WithLogger(slog.New(slog.NewTextHandler(&log, nil))))
			w.NoErr(put(w.Context(), db, "key", "value"))
			time.Sleep(time.Minute)
			readAtStaleTimestamp(w, db)
			require.Empty(w, log.String())

			w.Do(func(s *sim.World) { s.Isolate(3) })
			time.Sleep(2 * time.Minute)
			require.Less(w, readAtStaleTimestamp(w, db), 30*time.Second)
			_, err := operator.Admin().GC(w.Context(), time.Minute)
			w.NoErr(err)
			require.Less(w, readAtStaleTimestamp(w, db), 30*time.Second)
			require.Equal(w, 1, strings.Count(log.String(), "a store is far behind"), log.String())
			require.Contains(w, log.String(), "store=3")
		})
	}
}

// One store is isolated, so the stale timestamp comes from the remaining stores. Their safe_ts says nothing about
// commits in regions of which they have no replica, so the read must not be sent as a stale read.
func TestTimestampAheadOfALaggingStoreIsReadWithTheLeader(t *testing.T) {
	t.Parallel()
	run(t, sim.Config{}, func(w *simtest.World, db *app.Client) {
		w.NoErr(put(w.Context(), db, "key", "value"))
		time.Sleep(time.Minute)
		readAtStaleTimestamp(w, db)
		w.Do(func(s *sim.World) { s.Isolate(3) })
		time.Sleep(2 * time.Minute)
		var seen staleRequests
		w.Do(func(s *sim.World) { s.Watch(&seen) })
		for range 5 {
			require.Less(w, readAtStaleTimestamp(w, db), 30*time.Second)
		}
		require.Zero(w, seen.stale)
	})
}

// staleRequests is a monitor that counts requests with the stale read flag.
type staleRequests struct {
	probeCounter
	stale int
}

func (r *staleRequests) Submitted(a *sim.Attempt) {
	if a.Header.StaleRead {
		r.stale++
	}
}

func TestLeftoverLockThatStopsTheStaleTimestampIsLogged(t *testing.T) {
	t.Parallel()
	run(t, sim.Config{}, func(w *simtest.World, _ *app.Client) {
		var log bytes.Buffer
		db := w.Client("reader", app.WithLogger(slog.New(slog.NewTextHandler(&log, nil))))
		w.NoErr(put(w.Context(), db, "key", "value"))
		dead := w.Client("dead")
		w.Script("lose-request verb=Commit times=1000000")
		ctx, cancel := context.WithTimeout(w.Context(), time.Second)
		defer cancel()
		require.Error(w, dead.Update(ctx, func(_ context.Context, tx *app.Txn) error { return tx.Put(b("other"), b("v")) }))
		_ = dead.Close(ctx)
		time.Sleep(3 * time.Minute)
		require.Greater(w, readAtStaleTimestamp(w, db), 2*time.Minute)
		require.Contains(w, log.String(), "the stale timestamp stands still")

		now, err := db.Timestamp(w.Context())
		w.NoErr(err)
		_, err = db.Admin().ResolveLocks(w.Context(), app.KeyRange{}, now)
		w.NoErr(err)
		time.Sleep(30 * time.Second)
		require.Less(w, readAtStaleTimestamp(w, db), 30*time.Second)
	})
}

func TestStaleTimestampUsesCachedStoresWhilePDIsDown(t *testing.T) {
	t.Parallel()
	for _, away := range []func(*sim.World, time.Duration){(*sim.World).SilencePD, (*sim.World).RestartPD} {
		run(t, sim.Config{}, func(w *simtest.World, db *app.Client) {
			w.NoErr(put(w.Context(), db, "key", "value"))
			time.Sleep(time.Minute)
			unrouted := w.Client("without regions")
			_, err := unrouted.StaleTimestamp(w.Context())
			w.NoErr(err)

			w.Do(func(s *sim.World) { away(s, ports.Forever) })
			time.Sleep(20 * time.Second)
			began := time.Now()
			readAtStaleTimestamp(w, db)
			require.Less(w, time.Since(began), time.Second)
			ctx, cancel := context.WithTimeout(w.Context(), 100*time.Millisecond)
			defer cancel()
			_, err = unrouted.StaleTimestamp(ctx)
			w.NoErr(err)
			w.Do((*sim.World).ResumePD)
		})
	}
}
