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

// aborting is a network that loses the first prewrite, or its answer, and answers all others with an abort.
type aborting struct {
	*sim.Client
	world   *sim.World
	text    string
	applied bool
	sent    int
}

// Submit implements [ports.Network].
func (n *aborting) Submit(
	to ports.Endpoint, hdr *ports.Header, req ports.Request, deadline ports.Instant, tok ports.Tok, sink ports.Sink,
) {
	if req.Verb() != ports.VerbPrewrite {
		n.Client.Submit(to, hdr, req, deadline, tok, sink)
		return
	}
	ev := ports.Event{
		Kind: ports.EventReply, Tok: tok, Now: n.Now().Add(10 * time.Millisecond),
		Reply: &ports.PrewriteReply{Errors: []ports.KeyError{{Kind: ports.KeyAbort, Text: n.text}}},
	}
	if n.sent++; n.sent == 1 {
		ev.Kind, ev.Reply, ev.Cause = ports.EventLost, nil, ports.Cause{Kind: ports.CauseConnection}
		if n.applied {
			n.Client.Submit(to, hdr, req, deadline, tok, sinkFunc(func(ports.Event) {}))
		}
	}
	n.world.After(ev.Now, func() { sink.Post(ev) })
}

// TestLastingRefusalInDoubt: a prewrite that can commit is lost, and its repetitions are refused for a reason that
// stays and proves nothing. The commit asks for its outcome long before its deadline.
func TestLastingRefusalInDoubt(t *testing.T) {
	for _, c := range []struct {
		text    string
		outcome app.Outcome
	}{
		{"Error(KeyTooLarge { size: 9, limit: 8 })", app.Aborted},
		// TiKV 6.5 gives no reason.
		{"Error(Txn(Error(Mvcc(Error(PessimisticLockNotFound { start_ts: TimeStamp(1), key: [107] })))))", app.Aborted},
		{"Error(Kv(Error(Timeout(5s))))", app.Committed},
	} {
		w, err := sim.New(sim.Config{})
		require.NoError(t, err)
		n := &aborting{Client: w.Client("client"), world: w, text: c.text, applied: c.outcome == app.Committed}
		db, err := embed.TasksThrough(w, n.Client, n, 1, []app.ClientOption{app.FastCommits()})
		require.NoError(t, err)
		var told error
		task := w.Go("test", func(*sim.Task) {
			ctx, cancel := embed.Context(w, 10*time.Second)
			defer cancel()
			told = commitPut(ctx, db)
		})
		require.True(t, w.Run(w.Now().Add(time.Minute), task.Done))
		w.Close()
		require.Equal(t, c.outcome, app.OutcomeOf(told), "%s: %v", c.text, told)
	}
}

// commitPut writes a key in a transaction that is not run again.
func commitPut(ctx context.Context, db *app.Client) error {
	tx, err := db.Begin(ctx)
	if err == nil {
		err = tx.Put([]byte("k"), []byte("v"))
	}
	if err == nil {
		_, err = tx.Commit(ctx)
	}
	return err
}
