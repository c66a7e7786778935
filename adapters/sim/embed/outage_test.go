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

// loseCommitReply loses the reply to the first request that can commit a transaction. For the duration of the outage,
// the stores then answer all such requests with ServerIsBusy.
func loseCommitReply(w *sim.World, outage time.Duration) {
	var since ports.Instant
	w.Intercept(ports.VerbNone, func(x *sim.Exchange) {
		p, ok := x.Request.(*ports.PrewriteRequest)
		switch canCommit := x.Request.Verb() == ports.VerbCommit || ok && (p.TryOnePC || p.UseAsyncCommit); {
		case canCommit && since == 0:
			since = w.Now()
			x.OnReply(func(ports.Reply) { x.Fail(ports.CauseConnection) })
		case canCommit && w.Now() < since.Add(outage):
			holdFor(w, x, time.Millisecond, func() { x.AnswerRegionError(ports.RegionFault{Kind: ports.FaultServerIsBusy}) })
		}
	})
}

// TestOutageAfterLostAnswer: whichever way a transaction commits, the caller learns its outcome after an outage if
// there is time.
func TestOutageAfterLostAnswer(t *testing.T) {
	for _, opts := range [][]app.ClientOption{nil, {app.FastCommits()}} {
		for _, keys := range []string{"a", "az"} {
			w, err := sim.New(sim.Config{Splits: [][]byte{[]byte("m")}})
			require.NoError(t, err)
			loseCommitReply(w, 70*time.Second)
			db, _, err := embed.Tasks(w, "client", 1, opts...)
			require.NoError(t, err)
			var failure error
			done := false
			w.Go("client", func(*sim.Task) {
				ctx, cancel := embed.Context(w, 10*time.Minute)
				defer cancel()
				failure = db.Update(ctx, func(_ context.Context, tx *app.Txn) error {
					for _, k := range keys {
						if err := tx.Put([]byte(string(k)), []byte("v")); err != nil {
							return err
						}
					}
					return nil
				})
				done = true
			})
			w.Run(w.Now().Add(time.Hour), func() bool { return done })
			require.True(t, done)
			require.NoError(t, failure, "keys %s, options %v", keys, opts)
			w.Close()
		}
	}
}
