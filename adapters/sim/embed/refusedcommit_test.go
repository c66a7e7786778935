package embed_test

import (
	"bytes"
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// lostCommit is a network that loses the first commit of a primary. It answers when the function lost has returned,
// and reports missing locks as stores without the field txn_lock_not_found do.
type lostCommit struct {
	*sim.Client
	world *sim.World
	lost  func(*ports.CommitRequest)
	// commits counts the commits of primaries, refusals those that have found no lock.
	commits, refusals int
}

// Submit implements [ports.Network].
func (n *lostCommit) Submit(
	to ports.Endpoint, hdr *ports.Header, req ports.Request, deadline ports.Instant, tok ports.Tok, sink ports.Sink,
) {
	commit, ok := req.(*ports.CommitRequest)
	if !ok || !commit.IsPrimary {
		n.Client.Submit(to, hdr, req, deadline, tok, sink)
		return
	}
	if n.commits++; n.commits == 1 {
		own := &ports.CommitRequest{Primary: bytes.Clone(commit.Primary), StartTS: commit.StartTS}
		n.world.Go("interruption", func(*sim.Task) {
			n.lost(own)
			sink.Post(ports.Event{
				Kind: ports.EventLost, Cause: ports.Cause{Kind: ports.CauseConnection}, Tok: tok, Now: n.world.Now(),
			})
		})
		return
	}
	n.Client.Submit(to, hdr, req, deadline, tok, sinkFunc(func(ev ports.Event) {
		if r, ok := ev.Reply.(*ports.CommitReply); ok && r.Err != nil && r.Err.Kind == ports.KeyTxnLockNotFound {
			n.refusals++
			*r.Err = ports.KeyError{Kind: ports.KeyRetryable, Text: "lock not found"}
		}
		sink.Post(ev)
	}))
}

// TestRepeatedCommitIsRefused: a transaction is rolled back by another client while its commit is lost, as in a long
// election, and the store refuses the repetition with a text only. The transaction runs again within seconds.
func TestRepeatedCommitIsRefused(t *testing.T) {
	kinds := map[string][]app.TxnOption{
		"optimistic": {app.TwoPhaseOnly()}, "pipelined": {app.Pipelined(), app.BufferSize(64 << 10)},
	}
	for name, options := range kinds {
		t.Run(name, func(t *testing.T) {
			w, err := sim.New(sim.Config{Splits: [][]byte{[]byte("m")}})
			require.NoError(t, err)
			defer w.Close()
			other, _, err := embed.Tasks(w, "other", 1)
			require.NoError(t, err)
			ctx, cancel := embed.Context(w, time.Minute)
			defer cancel()
			network := &lostCommit{Client: w.Client("writer"), world: w, lost: func(r *ports.CommitRequest) {
				_, err := other.AbortTxn(ctx, app.TxnID{StartTS: r.StartTS, Primary: r.Primary})
				require.ErrorIs(t, err, app.ErrTxnAborted)
			}}
			db, err := embed.TasksThrough(w, network.Client, network, 1, []app.ClientOption{app.FastCommits()})
			require.NoError(t, err)
			runs, done := 0, false
			w.Go("writer", func(*sim.Task) {
				defer func() { done = true }()
				require.NoError(t, db.Update(ctx, func(_ context.Context, tx *app.Txn) error {
					runs++
					for i := range 100 {
						if err := tx.Put(fmt.Appendf(nil, "%c", 'A'+i), make([]byte, 1000)); err != nil {
							return err
						}
					}
					return nil
				}, options...))
			})
			require.True(t, w.Run(w.Now().Add(2*time.Second), func() bool { return done }))
			require.Equal(t, 2, runs)
			require.Equal(t, 1, network.refusals)
		})
	}
}
