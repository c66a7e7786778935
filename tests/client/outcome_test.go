package client_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// A loop that asks for as long as TxnIDOf returns a transaction ends when the outcome is known.
func TestOnlyUnknownOutcomesHaveATxnID(t *testing.T) {
	run(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
		w.Script("lose-request verb=Commit times=1000")
		short, cancel := context.WithTimeout(w.Context(), time.Second)
		defer cancel()
		err := db.Update(short, func(_ context.Context, tx *tikvx.Txn) error { return tx.Put(b("k"), b("v")) })
		id, unknown := tikvx.TxnIDOf(err)
		require.True(w, unknown)
		for _, ask := range []func(context.Context, tikvx.TxnID) (tikvx.Commit, error){db.ResolveOutcome, db.AbortTxn} {
			_, err = ask(w.Context(), id)
			require.Equal(w, tikvx.Aborted, tikvx.OutcomeOf(err))
			_, unknown = tikvx.TxnIDOf(err)
			require.False(w, unknown)
		}
	})
}

// The same holds when the commit has found out by itself that it was rolled back.
func TestCommitThatLearnsItsAbortHasNoTxnID(t *testing.T) {
	_, err := commitThrough(t, func(x *sim.Exchange) {
		if x.Request.Verb() == ports.VerbPrewrite {
			x.AnswerMalformed() // the store never sees the prewrite, but the client cannot know that
		}
	})
	require.ErrorIs(t, err, tikvx.ErrTxnAborted)
	_, unknown := tikvx.TxnIDOf(err)
	require.False(t, unknown)
}

// A commit with an unknown outcome does not repeat a rejected inquiry until its deadline.
func TestRejectedInquiryIsSoonGivenUp(t *testing.T) {
	rejection := &ports.CheckTxnStatusReply{Err: &ports.KeyError{Kind: ports.KeyAbort}}
	for name, answerStatus := range map[string]func(*sim.Exchange){
		"rejected":  func(x *sim.Exchange) { x.Answer(rejection) },
		"malformed": (*sim.Exchange).AnswerMalformed,
	} {
		t.Run(name, func(t *testing.T) {
			took, err := commitThrough(t, func(x *sim.Exchange) {
				x.OnReply(func(reply ports.Reply) {
					switch reply.(type) {
					case *ports.PrewriteReply:
						x.AnswerMalformed() // the outcome of the one-phase commit is now unknown
					case *ports.CheckTxnStatusReply:
						answerStatus(x)
					}
				})
			})
			require.Equal(t, tikvx.Unknown, tikvx.OutcomeOf(err))
			require.Less(t, took, 2*time.Second)
			_, unknown := tikvx.TxnIDOf(err)
			require.True(t, unknown)
		})
	}
}

// commitThrough commits one key with fast commits, while f intercepts all requests.
func commitThrough(t *testing.T, f func(*sim.Exchange)) (took time.Duration, err error) {
	t.Helper()
	runOnWall(t, sim.Config{}, func(t *testing.T, wall *sim.Wall, _ *tikvx.Client) {
		wall.Do(func(w *sim.World) { w.Intercept(ports.VerbNone, f) })
		db, failed := embed.Client(wall, "fast", app.FastCommits())
		require.NoError(t, failed)
		tx, failed := db.Begin(t.Context())
		require.NoError(t, failed)
		require.NoError(t, tx.Put(b("k"), b("v")))
		begin := time.Now()
		_, err = tx.Commit(t.Context())
		took = time.Since(begin)
		require.NoError(t, db.Close(t.Context()))
	})
	return took, err
}
