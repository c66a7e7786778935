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

// TestLostPrewriteClosesNoCircle: two commits of the same keys do not wait for each other until their deadlines when a
// prewrite of the older one gets lost.
func TestLostPrewriteClosesNoCircle(t *testing.T) {
	for name, opts := range map[string][]app.ClientOption{"two-phase": nil, "fast": {app.FastCommits()}} {
		t.Run(name, func(t *testing.T) {
			w, err := sim.New(sim.Config{Splits: [][]byte{[]byte("c"), []byte("m")}})
			require.NoError(t, err)
			defer w.Close()
			lost := false
			intercept(w, "older", ports.VerbPrewrite, func(x *sim.Exchange) {
				if !lost && string(x.Request.(*ports.PrewriteRequest).Mutations[0].Key) == "z" {
					lost = true
					holdFor(w, x, 10*time.Millisecond, func() { x.Fail(ports.CauseConnection) })
				}
			})
			older, _, err := embed.Tasks(w, "older", 1, opts...)
			require.NoError(t, err)
			younger, _, err := embed.Tasks(w, "younger", 2, opts...)
			require.NoError(t, err)
			var took []time.Duration
			commit := func(db *app.Client, delay time.Duration, keys ...string) {
				w.Go("commit", func(task *sim.Task) {
					task.Sleep(delay)
					ctx, cancel := embed.Context(w, time.Minute)
					defer cancel()
					began := w.Now()
					err := db.Update(ctx, func(_ context.Context, tx *app.Txn) error {
						for _, k := range keys {
							if err := tx.Put([]byte(k), []byte("1")); err != nil {
								return err
							}
						}
						return nil
					})
					took = append(took, w.Now().Sub(began))
					t.Logf("%v: %v", w.Now().Sub(began), err)
				})
			}
			commit(older, 0, "a", "c", "z")
			commit(younger, 4*time.Millisecond, "b", "c", "z")
			w.Run(w.Now().Add(time.Hour), func() bool { return len(took) == 2 })
			require.Len(t, took, 2)
			require.Less(t, max(took[0], took[1]), 5*time.Second)
		})
	}
}
