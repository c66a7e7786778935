package embed_test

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

// interceptor is a network that answers one request itself: the nth of the reply's verb.
type interceptor struct {
	*sim.Client
	world     *sim.World
	reply     ports.Reply
	nth, seen int
}

// Submit implements [ports.Network].
func (n *interceptor) Submit(
	to ports.Endpoint, hdr *ports.Header, req ports.Request, deadline ports.Instant, tok ports.Tok, sink ports.Sink,
) {
	if n.reply != nil && req.Verb() == n.reply.Verb() {
		if n.seen++; n.seen == n.nth {
			ev := ports.Event{Kind: ports.EventReply, Tok: tok, Now: n.Now(), Reply: n.reply}
			n.world.After(n.Now(), func() { sink.Post(ev) })
			return
		}
	}
	n.Client.Submit(to, hdr, req, deadline, tok, sink)
}

// run gives a test a transaction in a keyspace that has written a key.
func (n *interceptor) run(t *testing.T, opt app.TxnOption, test func(context.Context, *sim.Task, *app.Txn)) {
	w, err := sim.New(sim.Config{Keyspaces: []ports.Keyspace{{ID: 7, Name: "app"}}})
	require.NoError(t, err)
	defer w.Close()
	n.Client, n.world = w.Client("client"), w
	db, err := embed.TasksThrough(w, n.Client, n, 1, []app.ClientOption{app.FastCommits(), app.WithKeyspace("app")})
	require.NoError(t, err)
	task := w.Go("test", func(task *sim.Task) {
		ctx, cancel := embed.Context(w, 2*time.Hour)
		defer cancel()
		tx, err := db.Begin(ctx, opt)
		require.NoError(t, err)
		require.NoError(t, tx.Put([]byte("k"), []byte("v")))
		test(ctx, task, tx)
	})
	require.True(t, w.Run(w.Now().Add(3*time.Hour), task.Done))
}

// A commit whose answer is lost, and whose next attempt is refused, asks for its outcome also in a keyspace.
func TestCommitAsksInKeyspace(t *testing.T) {
	n := &interceptor{nth: 2, reply: withFault(ports.VerbPrewrite, &ports.RegionFault{Kind: ports.FaultRaftEntryTooLarge})}
	n.run(t, nil, func(ctx context.Context, _ *sim.Task, tx *app.Txn) {
		require.NoError(t, n.world.Script("lose-reply verb=Prewrite"))
		_, err := tx.Commit(ctx)
		require.NoError(t, err)
		require.Equal(t, 2, n.seen)
	})
}

// An error of the store says nothing about the lock, so that heartbeats go on.
func TestRefusedHeartbeat(t *testing.T) {
	refusal := &ports.TxnHeartBeatReply{Err: &ports.KeyError{Kind: ports.KeyAbort, Text: "Error(Kv(Error(Timeout(5s))))"}}
	for pipelined, opt := range map[bool]app.TxnOption{false: app.Pessimistic(), true: app.Pipelined()} {
		n := &interceptor{nth: 1, reply: refusal}
		n.run(t, opt, func(ctx context.Context, task *sim.Task, tx *app.Txn) {
			if pipelined {
				require.NoError(t, tx.Flush(ctx))
			} else {
				require.NoError(t, lock(ctx, tx, "k"))
			}
			task.Sleep(30 * time.Second)
			require.Greater(t, n.seen, n.nth)
			_, err := tx.Commit(ctx)
			require.NoError(t, err)
		})
	}
}

// A transaction whose locks are not kept alive any more says so at each call.
func TestExpiredLocksAreReported(t *testing.T) {
	new(interceptor).run(t, app.Pessimistic(), func(ctx context.Context, task *sim.Task, tx *app.Txn) {
		require.NoError(t, lock(ctx, tx, "k"))
		task.Sleep(61 * time.Minute)
		for call, err := range everyCall(ctx, tx) {
			require.ErrorIs(t, err, app.ErrTxnTooOld, call)
		}
	})
}
