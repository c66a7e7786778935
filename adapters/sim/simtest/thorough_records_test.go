package simtest

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/table"
	"github.com/tikvx/tikvx/app/tuple"
)

// renewsSession stores a record with a lifetime, which a task then makes permanent. Its outcome says whether it could.
func renewsSession(lifetime time.Duration) outcomeTest {
	key := tuple.Of1[int](tuple.New("id")).Key(1)
	sessions := table.New(tuple.New("id"), func(time.Time) []byte { return key },
		table.Expiring(tuple.New("end"), func(end time.Time) time.Time { return end }))
	renew := func(ctx context.Context, w *World, db *app.Client) string {
		err := db.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
			return sessions.Update(ctx, tx, key, func(end *time.Time) error { *end = time.Time{}; return nil })
		})
		if errors.Is(err, app.ErrNotFound) {
			return "expired"
		}
		w.NoErr(err)
		return "renewed"
	}
	return func(w *World, db *app.Client) string {
		w.NoErr(db.Update(w.Context(), func(ctx context.Context, tx *app.Txn) error {
			return sessions.Put(ctx, tx, tx.StartTS().Time().Add(lifetime))
		}))
		return tasksOf(renew)(w, db)
	}
}

func TestThoroughReachesTheExpiryOfARecord(t *testing.T) {
	const day = 24 * time.Hour
	for _, reduce := range []bool{false, true} {
		bounds := sim.Bounds{Thorough: true, Reduce: reduce}
		for _, lifetime := range []time.Duration{time.Minute, day, 365 * day} {
			requireOutcomes(t, sim.Config{}, bounds, renewsSession(lifetime), "renewed", "expired")
		}
		require.Contains(t, searchFor(t, sim.Config{}, bounds, renewsSession(401*day)).failure, "more than 400 days")
	}
}
