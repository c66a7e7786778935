package client_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// snapshotTimeouts is a hook that counts the attempts for which a store got no snapshot.
type snapshotTimeouts struct{ count int }

func (*snapshotTimeouts) OnRequestStart(ctx context.Context, _ ports.RequestStart) context.Context {
	return ctx
}

func (h *snapshotTimeouts) OnRequestEnd(_ context.Context, r ports.RequestEnd) {
	if r.Attempt.Fault == ports.FaultReadIndexNotReady {
		h.count++
	}
}

// Both followers are cut off from their logs, and answer a read with a timeout. The leader serves it.
func TestReplicaReadGoesOnAfterASnapshotTimeout(t *testing.T) {
	run(t, sim.Config{SnapshotTimeouts: true}, func(w *simtest.World, _ *tikvx.Client) {
		ctx, seen := w.Context(), &snapshotTimeouts{}
		db := w.Client("reader", tikvx.WithHooks(seen))
		require.NoError(w, db.Update(ctx, func(_ context.Context, tx *tikvx.Txn) error { return tx.Put(b("k"), b("v")) }))
		w.Do(func(c *sim.World) {
			r := c.Regions()[0]
			for _, p := range r.Peers {
				if p.ID != r.Leader {
					require.True(w, c.Lag(r.ID, p.Store, time.Hour))
				}
			}
		})
		for range 4 {
			s, err := db.Snapshot(ctx, tikvx.ReplicaRead(tikvx.Follower))
			require.NoError(w, err)
			v, err := s.Get(ctx, b("k"))
			require.NoError(w, err)
			require.Equal(w, b("v"), v)
		}
		require.Positive(w, seen.count)
	})
}

// A leader has lost its quorum and its lease. Writes that it answers with a timeout are not applied, and not rejected.
func TestWriteAtALeaderWithoutQuorumIsUnavailable(t *testing.T) {
	for name, c := range map[string]struct {
		write   func(context.Context, *tikvx.Client) error
		outcome tikvx.Outcome
	}{
		"one-phase commit": {outcome: tikvx.Aborted, write: func(ctx context.Context, db *tikvx.Client) error {
			return db.Update(ctx, func(_ context.Context, tx *tikvx.Txn) error { return tx.Put(b("k"), b("v")) })
		}},
		"atomic put": {outcome: tikvx.NotApplied, write: func(ctx context.Context, db *tikvx.Client) error {
			return db.Raw(tikvx.Atomic()).Put(ctx, b("k"), b("v"))
		}},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, sim.Config{SnapshotTimeouts: true}, func(w *simtest.World, _ *tikvx.Client) {
				seen := &snapshotTimeouts{}
				knobs := sm.DefaultKnobs()
				knobs.RequestTimeout = 15 * time.Millisecond // an attempt ends before the leader steps down
				db := w.Client("writer", app.FastCommits(), tikvx.WithHooks(seen), app.WithKnobs(knobs))
				require.NoError(w, c.write(w.Context(), db))
				w.Do(func(c *sim.World) {
					c.Isolate(1)
					c.Isolate(2)
				})
				time.Sleep(460 * time.Millisecond)
				ctx, cancel := context.WithTimeout(w.Context(), 2*time.Second)
				defer cancel()
				err := c.write(ctx, db)
				require.Positive(w, seen.count)
				require.NotErrorIs(w, err, tikvx.ErrRejected)
				require.ErrorIs(w, err, tikvx.ErrUnavailable)
				require.Equal(w, c.outcome, tikvx.OutcomeOf(err), err)
				w.Do((*sim.World).Heal)
				require.NoError(w, c.write(w.Context(), db))
			})
		})
	}
}
