package embed_test

import (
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

// loseFirstCommit drops the first commit of a primary key, and reports it as lost once meanwhile has returned. Later
// commits report a missing lock like stores without the field txn_lock_not_found. The result counts these reports.
func loseFirstCommit(w *sim.World, meanwhile func(*ports.CommitRequest)) (refusals *int) {
	commits, refusals := 0, new(int)
	intercept(w, "writer", ports.VerbCommit, func(x *sim.Exchange) {
		commit := x.Request.(*ports.CommitRequest)
		if !commit.IsPrimary {
			return
		}
		if commits++; commits == 1 {
			x.Drop()
			w.Go("interruption", func(*sim.Task) {
				meanwhile(commit)
				x.Fail(ports.CauseConnection)
			})
			return
		}
		x.OnReply(func(reply ports.Reply) {
			if r := reply.(*ports.CommitReply); r.Err != nil && r.Err.Kind == ports.KeyTxnLockNotFound {
				*refusals++
				*r.Err = ports.KeyError{Kind: ports.KeyRetryable, Text: "lock not found"}
			}
		})
	})
	return refusals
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
			refusals := loseFirstCommit(w, func(r *ports.CommitRequest) {
				_, err := other.AbortTxn(ctx, app.TxnID{StartTS: r.StartTS, Primary: r.Primary})
				require.ErrorIs(t, err, app.ErrTxnAborted)
			})
			db, _, err := embed.Tasks(w, "writer", 1, app.FastCommits())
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
			require.Equal(t, 1, *refusals)
		})
	}
}
