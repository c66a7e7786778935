package embed_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/adapters/sim/mvcc"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// lateRequests holds chosen requests, and reports them to the client as lost.
type lateRequests struct {
	// next is true for the command types whose next request is held.
	next map[ports.Verb]bool
	held []*sim.Exchange
}

func (l *lateRequests) intercept(x *sim.Exchange) {
	if verb := x.Request.Verb(); l.next[verb] {
		delete(l.next, verb)
		l.held = append(l.held, x)
		x.Fail(ports.CauseConnection)
	}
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
			late := &lateRequests{next: map[ports.Verb]bool{}}
			w.Intercept(ports.VerbNone, late.intercept)
			db, _, err := embed.Tasks(w, "client", 1, app.FastCommits())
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
				late.next[ports.VerbPessimisticLock] = lost == "first lock"
				_, err = tx.GetForUpdate(ctx, key)
				require.NoError(t, err)
				if lost == "renewed lock" {
					late.next[ports.VerbPessimisticLock] = true
					loseLock()
					task.Sleep(2500 * time.Millisecond)
				}
				loseLock()
				require.NoError(t, tx.Put(key, []byte("new")))
				late.next[ports.VerbPrewrite] = true
				require.NoError(t, w.Script("lose-request verb=BatchRollback"))
				_, err = tx.Commit(ctx)
				require.Equal(t, app.Aborted, app.OutcomeOf(err), "%v", err)
				require.Len(t, late.held, 2)
				for _, x := range late.held {
					x.Release()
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
