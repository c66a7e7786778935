package embed_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// answerNth answers the nth request of the reply's command type in place of the store. It returns the number of these
// requests so far.
func answerNth(w *sim.World, nth int, reply ports.Reply) *int {
	seen := new(int)
	w.Intercept(reply.Verb(), func(x *sim.Exchange) {
		if *seen++; *seen == nth {
			x.Answer(reply)
		}
	})
	return seen
}

// withKeyspaceTxn runs a test with a transaction that has written one key in a keyspace.
func withKeyspaceTxn(t *testing.T, opt app.TxnOption, test func(context.Context, *app.Txn, *sim.Task, *sim.World)) {
	cfg := sim.Config{Keyspaces: []ports.Keyspace{{ID: 7, Name: "app"}}}
	alone(t, cfg, func(ctx context.Context, db *app.Client, task *sim.Task, w *sim.World) {
		tx, err := db.Begin(ctx, opt)
		require.NoError(t, err)
		require.NoError(t, tx.Put([]byte("k"), []byte("v")))
		test(ctx, tx, task, w)
	}, app.FastCommits(), app.WithKeyspace("app"))
}

// A commit whose answer is lost, and whose next attempt is refused, asks for its outcome also in a keyspace.
func TestCommitAsksInKeyspace(t *testing.T) {
	withKeyspaceTxn(t, nil, func(ctx context.Context, tx *app.Txn, _ *sim.Task, w *sim.World) {
		tooLarge := ports.ReplyHeader{Fault: &ports.RegionFault{Kind: ports.FaultRaftEntryTooLarge}}
		prewrites := answerNth(w, 2, &ports.PrewriteReply{ReplyHeader: tooLarge})
		require.NoError(t, w.Script("lose-reply verb=Prewrite"))
		_, err := tx.Commit(ctx)
		require.NoError(t, err)
		require.Equal(t, 2, *prewrites)
	})
}

// An error of the store says nothing about the lock, so that heartbeats go on.
func TestRefusedHeartbeat(t *testing.T) {
	refusal := &ports.TxnHeartBeatReply{Err: &ports.KeyError{Kind: ports.KeyAbort, Text: "Error(Kv(Error(Timeout(5s))))"}}
	for pipelined, opt := range map[bool]app.TxnOption{false: app.Pessimistic(), true: app.Pipelined()} {
		withKeyspaceTxn(t, opt, func(ctx context.Context, tx *app.Txn, task *sim.Task, w *sim.World) {
			heartbeats := answerNth(w, 1, refusal)
			if pipelined {
				require.NoError(t, tx.Flush(ctx))
			} else {
				require.NoError(t, lock(ctx, tx, "k"))
			}
			task.Sleep(30 * time.Second)
			require.Greater(t, *heartbeats, 1)
			_, err := tx.Commit(ctx)
			require.NoError(t, err)
		})
	}
}

// A transaction whose locks are not kept alive any more says so at each call.
func TestExpiredLocksAreReported(t *testing.T) {
	withKeyspaceTxn(t, app.Pessimistic(), func(ctx context.Context, tx *app.Txn, task *sim.Task, _ *sim.World) {
		require.NoError(t, lock(ctx, tx, "k"))
		task.Sleep(61 * time.Minute)
		for call, err := range everyCall(ctx, tx) {
			require.ErrorIs(t, err, app.ErrTxnTooOld, call)
		}
	})
}
