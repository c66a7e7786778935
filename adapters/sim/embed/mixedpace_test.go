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
)

// TestFewQuickAnswersSlowNothingDown: a large commit on a slow store takes no longer because a few of its regions lie
// on a quick one.
func TestFewQuickAnswersSlowNothingDown(t *testing.T) {
	const regions = 1200
	var keys [][]byte
	for i := range regions {
		keys = append(keys, fmt.Appendf(nil, "k%04d", i))
	}
	commit := func(quick int) (took time.Duration, err error) { // quick: every so many regions
		w, err := sim.New(sim.Config{Splits: keys})
		require.NoError(t, err)
		defer w.Close()
		delayReplies(w, 1, 400*time.Millisecond)
		db, _, err := embed.Tasks(w, "client", 1)
		require.NoError(t, err)
		for i, r := range w.Regions() {
			if w.Transfer(r.ID, 1); i%quick == quick-1 {
				w.Transfer(r.ID, 2)
			}
		}
		w.Go("client", func(task *sim.Task) {
			task.Sleep(time.Minute) // PD knows the leaders
			ctx, cancel := embed.Context(w, 40*time.Second)
			defer cancel()
			began := w.Now()
			err = db.Update(ctx, func(_ context.Context, tx *app.Txn) error {
				for _, k := range keys {
					if err := tx.Put(k, []byte("v")); err != nil {
						return err
					}
				}
				return nil
			})
			took = w.Now().Sub(began)
		})
		w.Run(w.Now().Add(time.Hour), func() bool { return took > 0 })
		return took, err
	}
	slow, err := commit(regions + 2)
	require.NoError(t, err)
	mixed, err := commit(20)
	require.NoError(t, err, "all slow: %v; with one quick region of 20: %v", slow, mixed)
	require.Less(t, mixed, 2*slow)
}
