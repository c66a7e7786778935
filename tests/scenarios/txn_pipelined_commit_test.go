package scenarios_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

func TestFlushedWritesAreInvisibleToSnapshots(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	c.put("k=old")
	c.inTxn(func(ctx context.Context, tx *app.Txn) {
		require.NoError(t, errors.Join(putPairs(tx, "k=new"), tx.Flush(ctx)))
		later, err := c.db.Snapshot(ctx)
		require.NoError(t, err)
		began := c.w.Now()
		require.Equal(t, "old", valueText(ctx, tx.Snapshot(), "k"))
		require.Equal(t, "old", valueText(ctx, later, "k"))
		require.Less(t, c.w.Now().Sub(began), 100*time.Millisecond, "no read waits for the lock")
		require.NoError(t, errorOf(tx.Commit(ctx)))
		require.Equal(t, "old", valueText(ctx, later, "k"))
	}, app.Pipelined())
	require.Equal(t, "k=new", c.get("k"))
}

func TestPipelinedCommitResolvesRegionsThatSplitAfterTheFlush(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	_, pairs := letters()
	c.inTxn(func(ctx context.Context, tx *app.Txn) {
		require.NoError(t, errors.Join(putPairs(tx, pairs...), tx.Flush(ctx)))
		require.True(t, c.w.Split(regionKey("h")))
		require.NoError(t, errorOf(tx.Commit(ctx)))
		require.True(t, c.w.Split(regionKey("q")))
	}, app.Pipelined())
	c.awaitUnlocked(time.Second)
	require.Equal(t, strings.Join(pairs, " "), c.scan())
}

// Another goroutine cancels each commit at a later instant, from before the commit point until the locks are resolved.
// The race detector checks the requests that are in flight.
func TestPipelinedCommitIsAtomicWheneverItIsCancelled(t *testing.T) {
	t.Parallel()
	cfg := sim.Config{Chooser: sim.Boring{}, Splits: keyList("m")}
	runOnWall(t, cfg, func(t *testing.T, _ *sim.Wall, db *app.Client) {
		outcomes := map[app.Outcome]bool{}
		for i := range 30 {
			keys := keyList(fmt.Sprint("a", i), fmt.Sprint("z", i))
			tx, err := db.Begin(t.Context(), app.Pipelined())
			require.NoError(t, err)
			require.NoError(t, errors.Join(putAll(tx, keys), tx.Flush(t.Context())))
			ctx, cancel := context.WithCancel(t.Context())
			time.AfterFunc(time.Duration(i)*200*time.Microsecond, cancel)
			_, err = tx.Commit(ctx)
			outcome := app.OutcomeOf(err)
			outcomes[outcome] = true
			time.Sleep(time.Second)

			s, err := db.Snapshot(t.Context())
			require.NoError(t, err)
			found, err := s.BatchGet(t.Context(), keys)
			require.NoError(t, err)
			require.Contains(t, map[app.Outcome][]int{app.Committed: {2}, app.Aborted: {0}, app.Unknown: {0, 2}}[outcome],
				len(found), outcome)
		}
		require.Len(t, outcomes, 3, "the instants cover each outcome")
	})
}

// The first commit request is lost after another client has aborted the transaction. The second finds no lock, which
// TiKV 8.5 reports only as a text. The client removes the transaction's other locks.
func TestCommitOfAbortedLoadRemovesItsLocks(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ release, keyspace bool }{{false, false}, {true, false}, {true, true}} {
		cfg := sim.Config{TiKV85: c.release}
		var opts []app.ClientOption
		if c.keyspace {
			cfg.Keyspaces, opts = []ports.Keyspace{{ID: 7, Name: "app"}}, append(opts, app.WithKeyspace("app"))
		}
		runTask(t, cfg, func(ctx context.Context, db *app.Client, task *sim.Task, w *sim.World) {
			tx, err := db.Begin(ctx, app.Pipelined())
			require.NoError(t, err)
			require.NoError(t, errors.Join(putPairs(tx, "a=1", "b=1", "c=1"), tx.Flush(ctx)))
			id, err := tx.ID()
			require.NoError(t, err)
			_, err = db.AbortTxn(ctx, id)
			require.ErrorIs(t, err, app.ErrTxnAborted)
			commits := 0
			w.Intercept(ports.VerbCommit, func(x *sim.Exchange) {
				if commits++; commits == 1 {
					x.Fail(ports.CauseConnection)
				}
			})
			_, err = tx.Commit(ctx)
			require.ErrorIs(t, err, app.ErrTxnAborted, c)
			require.Equal(t, app.Aborted, app.OutcomeOf(err), c)
			require.Greater(t, commits, 1, c)
			task.Sleep(time.Second)
			require.Empty(t, w.Locks(), c)
		}, opts...)
	}
}
