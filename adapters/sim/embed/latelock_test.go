package embed_test

import (
	"reflect"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/adapters/sim/mvcc"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// withholding is a network that reports the next request of a verb as lost, and keeps it for later.
type withholding struct {
	*sim.Client
	world *sim.World
	next  map[ports.Verb]bool
	// kept deliver the requests.
	kept []func()
}

// Submit implements [ports.Network].
func (n *withholding) Submit(
	to ports.Endpoint, hdr *ports.Header, req ports.Request, deadline ports.Instant, tok ports.Tok, sink ports.Sink,
) {
	if !n.next[req.Verb()] {
		n.Client.Submit(to, hdr, req, deadline, tok, sink)
		return
	}
	delete(n.next, req.Verb())
	own, header := clone(reflect.ValueOf(req)).Interface().(ports.Request), *hdr
	n.kept = append(n.kept, func() {
		n.Client.Submit(to, &header, own, n.Now().Add(time.Second), ports.Tok{Gen: 1}, sinkFunc(func(ports.Event) {}))
	})
	n.world.After(n.Now(), func() {
		sink.Post(ports.Event{Kind: ports.EventLost, Tok: tok, Now: n.Now(), Cause: ports.Cause{Kind: ports.CauseConnection}})
	})
}

// TestLateLockBeforeLatePrewrite: a key is locked at a version that is newer than the transaction, and the lock is
// lost. The store refuses the repetition of a lost commit in one phase. Then a lost request for the lock arrives, and
// the lost commit after it: the transaction that was reported as aborted is not committed.
func TestLateLockBeforeLatePrewrite(t *testing.T) {
	for _, lost := range []string{"first lock", "renewed lock"} {
		t.Run(lost, func(t *testing.T) {
			w, err := sim.New(sim.Config{})
			require.NoError(t, err)
			defer w.Close()
			n := &withholding{Client: w.Client("client"), world: w, next: map[ports.Verb]bool{}}
			db, err := embed.TasksThrough(w, n.Client, n, 1, []app.ClientOption{app.FastCommits()})
			require.NoError(t, err)
			key := []byte("k")
			task := w.Go("test", func(task *sim.Task) {
				ctx, cancel := embed.Context(w, time.Minute)
				defer cancel()
				tx, err := db.Begin(ctx, app.Pessimistic())
				require.NoError(t, err)
				loseLock := func() {
					w.Engine().PessimisticRollback(&ports.PessimisticRollbackRequest{
						Keys: [][]byte{key}, StartTS: tx.StartTS(), ForUpdateTS: ports.MaxTimestamp,
					}, mvcc.Extent{}, &ports.PessimisticRollbackReply{})
				}
				require.NoError(t, write(ctx, db, "k", "old"))
				_, err = tx.Get(ctx, key) // so that the first request for the lock has a new timestamp
				require.ErrorIs(t, err, app.ErrNotFound)
				n.next[ports.VerbPessimisticLock] = lost == "first lock"
				_, err = tx.GetForUpdate(ctx, key)
				require.NoError(t, err)
				if lost == "renewed lock" {
					n.next[ports.VerbPessimisticLock] = true
					loseLock()
					task.Sleep(2500 * time.Millisecond)
				}
				loseLock()
				require.NoError(t, tx.Put(key, []byte("new")))
				n.next[ports.VerbPrewrite] = true
				require.NoError(t, w.Script("lose-request verb=BatchRollback"))
				_, err = tx.Commit(ctx)
				require.Equal(t, app.Aborted, app.OutcomeOf(err), "%v", err)
				require.Len(t, n.kept, 2)
				for _, deliver := range n.kept {
					deliver()
					task.Sleep(50 * time.Millisecond)
				}
				value, err := db.SnapshotAt(ports.MaxTimestamp).Get(ctx, key)
				require.NoError(t, err)
				require.Equal(t, "old", string(value))
			})
			require.True(t, w.Run(w.Now().Add(time.Hour), task.Done))
		})
	}
}
