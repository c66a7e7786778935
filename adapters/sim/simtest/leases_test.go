package simtest

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/lease"
)

// candidate calls work if it gets a lease at once, and then releases the lease. It returns "+" if it has got it.
func candidate(work func(context.Context, *lease.Lease) error) taskFunc {
	return func(ctx context.Context, w *World, db *app.Client) string {
		l, err := lease.TryAcquire(ctx, db, []byte("lease"), lease.TTL(6*time.Second))
		if errors.Is(err, lease.ErrHeld) {
			return "-"
		}
		w.NoErr(err)
		w.NoErr(work(ctx, l))
		_ = l.Release(ctx) // a lease that stays shows in the outcome
		return "+"
	}
}

func noWork(context.Context, *lease.Lease) error { return nil }

func fencedWrite(ctx context.Context, l *lease.Lease) error {
	return l.Update(ctx, func(_ context.Context, tx *app.Txn) error { return tx.Put([]byte("k"), []byte("v")) })
}

func TestLeaseOperationsAreSingleSteps(t *testing.T) {
	got := searchFor(t, sim.Config{}, sim.Bounds{AllOrders: true}, tasksOf(candidate(noWork), candidate(noWork)))
	require.Equal(t, []string{"++", "+-", "-+"}, got.outcomes)
	require.Equal(t, 4, got.runs)
}

func TestRenewalsAndFencesKeepReduce(t *testing.T) {
	slow := candidate(func(ctx context.Context, l *lease.Lease) error {
		time.Sleep(2500 * time.Millisecond)
		return fencedWrite(ctx, l)
	})
	got := allOrders(t, tasksOf(slow, candidate(fencedWrite)))
	require.Equal(t, []string{"++", "+-", "-+"}, got.outcomes)
	require.NotContains(t, got.report, "not reduced")
}
