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
	bounds := sim.Bounds{AllOrders: true, NoExpiries: true}
	got := searchFor(t, sim.Config{}, bounds, tasksOf(candidate(noWork), candidate(noWork)))
	require.Equal(t, []string{"++", "+-", "-+"}, got.outcomes)
	require.Equal(t, 4, got.runs)
	require.Contains(t, got.report, "NoExpiries is set")
}

func TestRenewalsAndFencesKeepReduce(t *testing.T) {
	slow := candidate(func(ctx context.Context, l *lease.Lease) error {
		time.Sleep(2500 * time.Millisecond)
		return fencedWrite(ctx, l)
	})
	got := withAndWithoutReduce(t, sim.Config{}, sim.Bounds{NoExpiries: true}, tasksOf(slow, candidate(fencedWrite)))
	require.Equal(t, []string{"++", "+-", "-+"}, got.outcomes)
	require.NotContains(t, got.report, "not reduced")
}

// buyer buys the seat under a lease if it is free, and then returns "+".
func buyer(fenced bool) taskFunc {
	return func(ctx context.Context, _ *World, db *app.Client) string {
		l, err := lease.TryAcquire(ctx, db, []byte("lease"))
		if err != nil {
			return "-"
		}
		defer l.Release(ctx)
		update := db.Update
		if fenced {
			update = l.Update
		}
		err = db.View(ctx, func(ctx context.Context, s *app.Snapshot) error {
			_, err := s.Get(ctx, []byte("seat"))
			return err
		})
		sell := func(_ context.Context, tx *app.Txn) error { return tx.Put([]byte("seat"), []byte("sold")) }
		if errors.Is(err, app.ErrNotFound) && update(ctx, sell) == nil {
			return "+"
		}
		return "-"
	}
}

func TestAllOrdersLetsALeaseExpire(t *testing.T) {
	all := []sim.Bounds{onlyOrders, {AllOrders: true}}
	if testing.Short() {
		all = all[:1]
	}
	for _, bounds := range all {
		requireReaches(t, sim.Config{}, bounds, "++", tasksOf(buyer(false), buyer(false)))
		found := requireOutcomes(t, sim.Config{}, bounds, tasksOf(buyer(true), buyer(true)), "+-", "-+", "--")
		require.Contains(t, found.report, "without Thorough, a run had at most one expiry")
	}
}

func TestAllOrdersLetsKeysAndRecordsExpire(t *testing.T) {
	session := func(w *World, db *app.Client) string {
		w.NoErr(db.Raw().Put(w.Context(), []byte("k"), []byte("v"), app.TTL(time.Minute)))
		read := func(ctx context.Context, _ *World, db *app.Client) string { return rawValue(ctx, db, "k") }
		return tasksOf(read, read)(w, db)
	}
	for _, bounds := range []sim.Bounds{onlyOrders, {AllOrders: true}} {
		requireOutcomes(t, rawCluster, bounds, session, "vv", "v.", ".v", "..")
		requireOutcomes(t, sim.Config{}, bounds, renewsSession(24*time.Hour), "renewed", "expired")
	}
	failure := searchFor(t, rawCluster, onlyOrders, func(w *World, db *app.Client) string {
		require.Equal(w, "vv", session(w, db))
		return ""
	}).failure
	require.Contains(t, failure, "set Bounds.NoExpiries")
}

// A holder that waits for the end of its lease gets on after the pause.
func TestAllOrdersResumesAPausedLease(t *testing.T) {
	leader := func(ctx context.Context, w *World, db *app.Client) (terms string) {
		w.NoErr(lease.Lead(ctx, db, []byte("lease"), func(ctx context.Context, l *lease.Lease) error {
			terms += "+"
			if fencedWrite(ctx, l) != nil {
				<-ctx.Done()
			}
			return ctx.Err()
		}, lease.TTL(6*time.Second)))
		return terms + "."
	}
	requireOutcomes(t, sim.Config{}, onlyOrders, tasksOf(leader), "+.", "++.")
}
