package client_test

import (
	"bytes"
	"context"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// readAtStaleTimestamp reads the key "key", and returns the age of the timestamp.
func readAtStaleTimestamp(w *simtest.World, db *app.Client) time.Duration {
	ts, err := db.StaleTimestamp(w.Context())
	w.NoErr(err)
	age := time.Since(ts.Time())
	_, err = db.SnapshotAt(ts, app.StaleRead()).Get(w.Context(), b("key"))
	w.NoErr(err)
	return age
}

func TestIsolatedStoreDoesNotStopTheStaleTimestamp(t *testing.T) {
	for _, zone := range []string{"", "c"} {
		run(t, sim.Config{Epoch: simtest.Epoch}, func(w *simtest.World, operator *app.Client) {
			labelZones(w, "a", "b", "c")
			var log bytes.Buffer
			db := w.Client("reader", app.WithZone(zone), app.WithLogger(slog.New(slog.NewTextHandler(&log, nil))))
			w.NoErr(writeKey(w.Context(), db, "value"))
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

// The stores that count say nothing about commits in regions that they have no replica of.
func TestTimestampAheadOfALaggingStoreIsReadWithTheLeader(t *testing.T) {
	run(t, sim.Config{Epoch: simtest.Epoch}, func(w *simtest.World, db *app.Client) {
		w.NoErr(writeKey(w.Context(), db, "value"))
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

// staleRequests is a monitor that counts requests which a replica may serve without its leader.
type staleRequests struct {
	probeCounter
	stale int
}

func (r *staleRequests) Submitted(a *sim.Attempt) {
	if a.Header.StaleRead {
		r.stale++
	}
}

func TestDeadLockThatStopsTheStaleTimestampIsLogged(t *testing.T) {
	run(t, sim.Config{Epoch: simtest.Epoch}, func(w *simtest.World, _ *app.Client) {
		var log bytes.Buffer
		db := w.Client("reader", app.WithLogger(slog.New(slog.NewTextHandler(&log, nil))))
		w.NoErr(writeKey(w.Context(), db, "value"))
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

func TestStaleTimestampAsksKnownStoresWhilePDIsAway(t *testing.T) {
	for _, away := range []func(*sim.World, time.Duration){(*sim.World).SilencePD, (*sim.World).RestartPD} {
		run(t, sim.Config{Epoch: simtest.Epoch}, func(w *simtest.World, db *app.Client) {
			w.NoErr(writeKey(w.Context(), db, "value"))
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
