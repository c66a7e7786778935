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

// abortPrewrites loses the first prewrite, or only its reply if applied is set. It answers all later prewrites with an
// abort error that has the given text.
func abortPrewrites(w *sim.World, text string, applied bool) {
	const latency = 10 * time.Millisecond
	abort, sent := &ports.PrewriteReply{Errors: []ports.KeyError{{Kind: ports.KeyAbort, Text: text}}}, 0
	w.Intercept(ports.VerbPrewrite, func(x *sim.Exchange) {
		if sent++; sent > 1 {
			holdFor(w, x, latency, func() { x.Answer(abort) })
			return
		}
		x.OnReply(func(ports.Reply) { x.Drop() })
		if !applied {
			x.Drop()
		}
		w.After(w.Now().Add(latency), func() { x.Fail(ports.CauseConnection) })
	})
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
		abortPrewrites(w, c.text, c.outcome == app.Committed)
		db, _, err := embed.Tasks(w, "client", 1, app.FastCommits())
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
