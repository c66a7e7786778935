package guide

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app/table"
)

func startSessions(w *simtest.World, db *tikvx.Client, ttl time.Duration, ids ...string) {
	w.NoErr(db.Update(w.Context(), func(ctx context.Context, tx *tikvx.Txn) (err error) {
		for _, id := range ids {
			err = errors.Join(err, startSession(ctx, tx, id, "ada", ttl))
		}
		return err
	}))
}

func storedSessions(w *simtest.World, db *tikvx.Client) (ids []string) {
	for s, err := range sessions.Scan(w.Context(), snapshot(w, db), table.Query{Range: sessionIDs.Range()}) {
		w.NoErr(err)
		ids = append(ids, s.ID)
	}
	return ids
}

// The renewal begins before the session expires, and commits concurrently with the sweep.
func TestSweeperNeverDeletesARenewedSession(t *testing.T) {
	simtest.Check(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
		startSessions(w, db, time.Second, "abandoned", "renewed")
		var renewal error
		lag := time.Duration(w.Choose(8)) * time.Millisecond
		w.Go("user", func(ctx context.Context) error {
			renewal = db.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) error {
				defer time.Sleep(time.Second + lag) // virtual time
				return renewSession(ctx, tx, "renewed", 24*time.Hour)
			})
			return nil
		})
		retryingProcess(w, "sweeper", func(ctx context.Context, db *tikvx.Client) error {
			time.Sleep(time.Second + 3*time.Millisecond)
			return sweepSessions(ctx, db)
		})
		w.Wait()
		time.Sleep(time.Second) // a fault may have stopped PD's clock before the sessions expired
		w.NoErr(sweepSessions(w.Context(), db))
		w.Sometimes("the renewal wins", renewal == nil)
		w.Sometimes("the sweeper wins", errors.Is(renewal, tikvx.ErrNotFound))
		switch stored := storedSessions(w, db); tikvx.OutcomeOf(renewal) {
		case tikvx.Committed:
			require.Equal(w, []string{"renewed"}, stored)
		case tikvx.Aborted:
			require.Empty(w, stored)
		default:
			require.NotContains(w, stored, "abandoned")
		}
		w.NoErr(sessions.Check(w.Context(), snapshot(w, db)))
	})
}

func TestSweepThatBeganBeforeARenewalConflicts(t *testing.T) {
	for _, options := range [][]tikvx.TxnOption{nil, {tikvx.Pessimistic()}} {
		simulate(t, func(w *simtest.World, db *tikvx.Client) {
			ctx := w.Context()
			startSessions(w, db, time.Second, "1")
			renewal, err := db.Begin(ctx)
			w.NoErr(errors.Join(err, renewSession(ctx, renewal, "1", time.Hour)))
			time.Sleep(2 * time.Second) // virtual time
			attempts := 0
			w.NoErr(db.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) error {
				attempts++
				if attempts == 1 {
					_, err := renewal.Commit(ctx)
					w.NoErr(err)
				}
				_, err := deleteExpired(ctx, tx, "")
				return err
			}, options...))
			require.Equal(w, []string{"1"}, storedSessions(w, db))
			require.Equal(w, 2, attempts)
		})
	}
}

func TestExpiredSessionsAreHiddenAndThenSwept(t *testing.T) {
	simulate(t, func(w *simtest.World, db *tikvx.Client) {
		ctx := w.Context()
		var brief []string
		for i := range 101 { // two pages of the sweeper
			brief = append(brief, fmt.Sprint(i))
		}
		startSessions(w, db, time.Second, brief...)
		startSessions(w, db, -100*365*24*time.Hour, "before 1970")
		startSessions(w, db, time.Hour, "live")
		time.Sleep(2 * time.Second) // virtual time

		_, err := getSession(ctx, snapshot(w, db), "0")
		require.ErrorIs(w, err, tikvx.ErrNotFound)
		err = db.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) error {
			return renewSession(ctx, tx, "0", time.Hour)
		})
		require.ErrorIs(w, err, tikvx.ErrNotFound)
		live, err := getSession(ctx, snapshot(w, db), "live")
		w.NoErr(err)
		listed, _, err := listSessions(ctx, snapshot(w, db), "")
		w.NoErr(err)
		require.Equal(w, []session{live}, listed)

		w.NoErr(sweepSessions(ctx, db))
		require.Equal(w, []string{"live"}, storedSessions(w, db))
	})
}

func TestSessionRejectsAUserThatJSONWouldChange(t *testing.T) {
	simulate(t, func(w *simtest.World, db *tikvx.Client) {
		require.ErrorIs(w, db.Update(w.Context(), func(ctx context.Context, tx *tikvx.Txn) error {
			return startSession(ctx, tx, "1", "ad\xffa", time.Hour)
		}), errNotText)
	})
}
