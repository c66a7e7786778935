package client_test

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// commitNetwork delays the requests that commit secondary keys, beyond their deadlines if it has to.
type commitNetwork struct {
	ports.Network
	// delay returns how long the nth such request waits, counted from 1.
	delay   func(nth int64) time.Duration
	commits atomic.Int64
}

func (n *commitNetwork) Submit(
	to ports.Endpoint, h *ports.Header, req ports.Request, deadline ports.Instant, tok ports.Tok, sink ports.Sink,
) {
	if commit, ok := req.(*ports.CommitRequest); !ok || string(commit.Keys[0]) == "a" {
		n.Network.Submit(to, h, req, deadline, tok, sink)
		return
	}
	time.AfterFunc(n.delay(n.commits.Add(1)), func() {
		sink.Post(ports.Event{Kind: ports.EventReply, Tok: tok, Reply: &ports.CommitReply{}})
	})
}

// closeAfterCommit commits a primary and three secondary keys in a region each, and closes the client under a context
// without a deadline, in virtual time.
func closeAfterCommit(t *testing.T, network *commitNetwork, timeout time.Duration) (took time.Duration, err error) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		keys := [][]byte{b("a"), b("secret1"), b("secret2"), b("secret3")}
		world, failed := sim.New(sim.Config{Splits: keys[1:]})
		require.NoError(t, failed)
		wall := sim.NewWall(world)
		defer wall.Close()
		p := wall.Client("client")
		network.Network = p
		db, failed := app.New(app.Ports{Network: network, Oracle: p, Placement: p, Timers: p},
			tikvx.WithDefaultTimeout(timeout))
		require.NoError(t, failed)
		require.NoError(t, db.Update(t.Context(), func(_ context.Context, tx *tikvx.Txn) error { return putAll(tx, keys) }))
		begin := time.Now()
		err = db.Close(t.Context())
		took = time.Since(begin)
	})
	return took, err
}

func TestCloseGivesUpCleanupWithoutProgress(t *testing.T) {
	for timeout, want := range map[time.Duration]time.Duration{
		time.Second: tikvx.DefaultTimeout, tikvx.DefaultTimeout: tikvx.DefaultTimeout, time.Hour: time.Hour,
	} {
		mute := &commitNetwork{delay: func(int64) time.Duration { return 24 * time.Hour }}
		took, err := closeAfterCommit(t, mute, timeout)
		require.Equal(t, want, took)
		require.ErrorIs(t, err, tikvx.ErrUnavailable)
		require.ErrorContains(t, err, "no progress for "+want.String()+"; gave up txn.Commit")
		require.NotContains(t, err.Error(), "secret")
	}
}

func TestCloseWaitsForCleanupThatMakesProgress(t *testing.T) {
	const gap = tikvx.DefaultTimeout - time.Second
	network := &commitNetwork{delay: func(nth int64) time.Duration { return time.Duration(nth) * gap }}
	took, err := closeAfterCommit(t, network, tikvx.DefaultTimeout)
	require.NoError(t, err)
	require.Equal(t, 3*gap, took)
}

func TestCloseWaitsForCallsWithinTheirLimits(t *testing.T) {
	const limit = 10 * tikvx.DefaultTimeout
	slowCheck := tikvx.CheckCommitTS(func(tikvx.Timestamp) bool {
		time.Sleep(limit / 2)
		return false
	})
	for name, c := range map[string]struct {
		script string
		opts   []tikvx.TxnOption
		want   error
	}{
		"without answers": {script: "lose-request verb=Prewrite times=1000", want: context.DeadlineExceeded},
		"in a callback":   {opts: []tikvx.TxnOption{slowCheck}, want: tikvx.ErrAssertion},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
				w.Script(c.script)
				w.Go("writer", func(ctx context.Context) error {
					ctx, cancel := context.WithTimeout(ctx, limit)
					defer cancel()
					put := func(_ context.Context, tx *tikvx.Txn) error { return tx.Put(b("k"), b("v")) }
					require.ErrorIs(w, db.Update(ctx, put, c.opts...), c.want)
					return nil
				})
				time.Sleep(time.Second)
				begin := time.Now()
				w.NoErr(db.Close(w.Context()))
				require.Greater(w, time.Since(begin), limit/3)
			})
		})
	}
}

func TestStuckRunNamesTheOperations(t *testing.T) {
	result := simtest.Try(t, sim.Config{}, 0, func(w *simtest.World, db *tikvx.Client) {
		holder, err := w.Client("holder").Begin(w.Context(), tikvx.Pessimistic())
		w.NoErr(err)
		_, err = holder.Lock(w.Context(), [][]byte{b("k")})
		w.NoErr(err)
		w.Go("writer", func(ctx context.Context) error {
			ctx, cancel := context.WithTimeout(ctx, time.Hour)
			defer cancel()
			return db.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) error {
				_, err := tx.Lock(ctx, [][]byte{b("k")}, tikvx.WaitUpTo(time.Hour))
				return err
			}, tikvx.Pessimistic())
		})
	})
	require.Len(t, result.Failures, 1)
	f := result.Failures[0]
	require.Equal(t, "stuck", f.Kind)
	require.Contains(t, f.Text, "\nclient has not finished: txn.Acquire locking")
	require.Contains(t, f.Text, "\nholder has not finished: txn.KeepAlive")
}
