package scenarios_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// status returns the status of a transaction. The call must not wait.
func (c *cluster) status(start ports.Timestamp, primary string) (s app.TxnStatus, err error) {
	c.t.Helper()
	took := c.do(func(ctx context.Context) {
		s, err = c.db.Admin().TxnStatus(ctx, app.TxnID{StartTS: start, Primary: b(primary)})
	})
	require.Less(c.t, took, 50*time.Millisecond)
	return s, err
}

func TestTxnStatusReportsEachStateWithoutWaiting(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	start, commit := c.plantLocks(leftover{primary: "a", keys: []string{"b"}, ttl: time.Minute, commit: true})
	s, err := c.status(start, "a")
	require.NoError(t, err)
	require.Equal(t, app.TxnStatus{Outcome: app.Committed, CommitTS: commit}, s)

	start, _ = c.plantLocks(leftover{primary: "c", ttl: 10 * time.Second})
	c.w.Run(c.w.Now().Add(4*time.Second), nil)
	s, err = c.status(start, "c")
	require.NoError(t, err)
	require.Equal(t, app.Unknown, s.Outcome)
	require.InEpsilon(t, 6*time.Second, s.TTL, 0.02)

	c.w.Run(c.w.Now().Add(7*time.Second), nil)
	s, err = c.status(start, "c")
	require.NoError(t, err)
	require.Equal(t, app.TxnStatus{Outcome: app.Aborted}, s, "the lock has expired")

	for _, id := range []app.TxnID{{Primary: b("a")}, {StartTS: start}, {StartTS: 2 * start, Primary: b("a")}} {
		_, err = c.status(id.StartTS, string(id.Primary))
		require.ErrorIs(t, err, app.ErrMisuse)
		require.Equal(t, app.Unknown, app.OutcomeOf(err))
	}
}

func TestTxnStatusDoesNotAbortATransactionWithoutLocks(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	tx := c.begin(c.db, "k=v")
	c.w.Run(c.w.Now().Add(time.Minute), nil)
	s, err := c.status(tx.StartTS(), "k")
	require.NoError(t, err)
	require.Equal(t, app.TxnStatus{Outcome: app.Unknown}, s)
	require.NoError(t, errorOf(c.commit(tx)))
}

// Without its commit record, a committed transaction must not look as if it had not committed yet.
func TestTxnStatusFailsAfterGCHasRemovedTheCommitRecord(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	start, _ := c.plantLocks(leftover{primary: "k", commit: true})
	c.put("k=2")
	c.w.Run(c.w.Now().Add(10*time.Minute), nil)
	c.w.Go("GC", func(*sim.Task) {
		ctx, cancel := embed.Context(c.w, time.Hour)
		defer cancel()
		require.NoError(t, errorOf(c.db.Admin().GC(ctx, 5*time.Minute)))
	})
	c.w.Run(c.w.Now().Add(5*time.Minute), nil)
	c.w.Compact()
	_, err := c.status(start, "k")
	require.ErrorIs(t, err, app.ErrTooOld)
}
