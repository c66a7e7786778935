package client_test

import (
	"context"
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
	network := &garblingNetwork{dropPrewrites: true}
	_, err := commitThrough(t, network)
	require.ErrorIs(t, err, tikvx.ErrTxnAborted)
	_, unknown := tikvx.TxnIDOf(err)
	require.False(t, unknown)
}

// A commit with an unknown outcome does not repeat a rejected inquiry until its deadline.
func TestRejectedInquiryIsSoonGivenUp(t *testing.T) {
	for name, status := range map[string]ports.Reply{
		"rejected":  &ports.CheckTxnStatusReply{Err: &ports.KeyError{Kind: ports.KeyAbort}},
		"malformed": &ports.GetReply{},
	} {
		t.Run(name, func(t *testing.T) {
			took, err := commitThrough(t, &garblingNetwork{status: status})
			require.Equal(t, tikvx.Unknown, tikvx.OutcomeOf(err))
			require.Less(t, took, 2*time.Second)
			_, unknown := tikvx.TxnIDOf(err)
			require.True(t, unknown)
		})
	}
}

// garblingNetwork answers prewrites with a reply of another command, which leaves the outcome of a one-phase commit
// unknown.
type garblingNetwork struct {
	ports.Network
	// dropPrewrites: prewrites do not reach the store.
	dropPrewrites bool
	// status, if set, replaces the replies to CheckTxnStatus.
	status ports.Reply
}

func (n *garblingNetwork) Submit(
	to ports.Endpoint, h *ports.Header, req ports.Request, deadline ports.Instant, tok ports.Tok, sink ports.Sink,
) {
	switch verb := req.Verb(); {
	case verb == ports.VerbPrewrite && n.dropPrewrites:
		sink.Post(ports.Event{Kind: ports.EventReply, Tok: tok, Reply: &ports.GetReply{}})
		return
	case verb == ports.VerbPrewrite:
		sink = replacingSink{sink, &ports.GetReply{}}
	case verb == ports.VerbCheckTxnStatus && n.status != nil:
		sink = replacingSink{sink, n.status}
	}
	n.Network.Submit(to, h, req, deadline, tok, sink)
}

// replacingSink posts another reply in place of the one that has come.
type replacingSink struct {
	to    ports.Sink
	reply ports.Reply
}

func (s replacingSink) Post(ev ports.Event) {
	if ev.Kind == ports.EventReply {
		ev.Reply = s.reply
	}
	s.to.Post(ev)
}

// commitThrough commits one key with fast commits, in virtual time.
func commitThrough(t *testing.T, network *garblingNetwork) (took time.Duration, err error) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		world, failed := sim.New(sim.Config{})
		require.NoError(t, failed)
		wall := sim.NewWall(world)
		defer wall.Close()
		p := wall.Client("client")
		network.Network = p
		db, failed := app.New(app.Ports{Network: network, Oracle: p, Placement: p, Timers: p}, app.FastCommits())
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
