package guide

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app/table"
	"github.com/tikvx/tikvx/app/tuple"
)

// allSessions declares the table without its index, so it also reads the expired sessions that are still stored.
var allSessions = table.New(tuple.Space(sessionIDs), func(s session) []byte { return sessionIDs.Key(s.ID) })

func startSessions(w *simtest.World, db *tikvx.Client, ttl time.Duration, ids ...string) {
	w.NoErr(db.Update(w.Context(), func(ctx context.Context, tx *tikvx.Txn) (err error) {
		for _, id := range ids {
			err = errors.Join(err, startSession(ctx, tx, id, "ada", ttl))
		}
		return err
	}))
}

func sessionsIn(w *simtest.World, db *tikvx.Client, t *table.Table[session]) (ids []string) {
	for s, err := range t.Scan(w.Context(), snapshot(w, db), table.Query{Range: sessionIDs.Range()}) {
		w.NoErr(err)
		ids = append(ids, s.ID)
	}
	return ids
}

// The renewal begins before the session expires, and commits at about the time at which a reader looks for it.
func TestExpiredSessionNeverReturns(t *testing.T) {
	simtest.Check(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
		startSessions(w, db, time.Second, "1")
		var renewal, read error
		lag := time.Duration(w.Choose(8)) * time.Millisecond
		pause := []time.Duration{0, 990*time.Millisecond + lag, 2 * time.Second}[w.Choose(3)]
		w.Go("user", func(ctx context.Context) error {
			renewal = db.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) error {
				defer time.Sleep(pause) // virtual time
				return renewSession(ctx, tx, "1", 24*time.Hour)
			})
			return nil
		})
		w.Go("reader", func(ctx context.Context) error {
			time.Sleep(time.Second)
			read = db.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) error {
				_, err := sessions.Get(ctx, tx, sessionIDs.Key("1"))
				return err
			})
			return nil
		})
		w.Wait()
		w.Sometimes("the renewal is in time", renewal == nil)
		w.Sometimes("the renewal is too late", errors.Is(renewal, tikvx.ErrNotFound))
		live := sessionsIn(w, db, sessions)
		if renewal == nil {
			require.Equal(w, []string{"1"}, live)
		}
		if errors.Is(read, tikvx.ErrNotFound) {
			require.Empty(w, live)
		}
	})
}

func TestExpiredSessionsAreAbsentAndThenSwept(t *testing.T) {
	simulate(t, func(w *simtest.World, db *tikvx.Client) {
		startSessions(w, db, time.Second, "abandoned", "reused")
		startSessions(w, db, time.Hour, "live")
		time.Sleep(2 * time.Second) // virtual time
		require.Equal(w, []string{"live"}, sessionsIn(w, db, sessions))
		require.ErrorIs(w, db.Update(w.Context(), func(ctx context.Context, tx *tikvx.Txn) error {
			return renewSession(ctx, tx, "abandoned", time.Hour)
		}), tikvx.ErrNotFound)
		startSessions(w, db, time.Hour, "reused")
		require.Equal(w, []string{"abandoned", "live", "reused"}, sessionsIn(w, db, allSessions))

		ctx, cancel := context.WithTimeout(w.Context(), 90*time.Second)
		defer cancel()
		var log strings.Builder
		sweepSessions(ctx, db, slog.New(slog.NewTextHandler(&log, nil)))
		require.Empty(w, log.String())
		require.Equal(w, []string{"live", "reused"}, sessionsIn(w, db, allSessions))
		w.NoErr(sessions.Check(w.Context(), snapshot(w, db)))
	})
}
