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

// TestQuotaIsForAllOfACommit: a commit whose resource group has too few tokens for all of its keys is refused before
// the first of them is sent.
func TestQuotaIsForAllOfACommit(t *testing.T) {
	var keys [][]byte
	for i := range 30 {
		keys = append(keys, fmt.Appendf(nil, "k%02d", i))
	}
	w, err := sim.New(sim.Config{Splits: keys[1:]})
	require.NoError(t, err)
	defer w.Close()
	w.SetResourceGroup(ports.ResourceGroup{Name: "small", FillRate: 100})
	requests := countRequests(w, "client")
	db, _, err := embed.Tasks(w, "client", 1, app.WithResourceGroup("small"))
	require.NoError(t, err)
	commit := func(patience time.Duration) error {
		ctx, cancel := embed.Context(w, patience)
		defer cancel()
		return db.Update(ctx, func(_ context.Context, tx *app.Txn) error {
			for _, k := range keys {
				if err := tx.Put(k, make([]byte, 60<<10)); err != nil {
					return err
				}
			}
			return nil
		})
	}
	throttled, done := 0, false
	w.Go("test", func(*sim.Task) {
		for range 10 {
			before := requests.count(ports.VerbPrewrite)
			if err := commit(5 * time.Second); err != nil {
				require.ErrorIs(t, err, app.ErrThrottled)
				require.Equal(t, before, requests.count(ports.VerbPrewrite))
				throttled++
			}
		}
		done = true
	})
	w.Run(w.Now().Add(time.Hour), func() bool { return done })
	require.True(t, done)
	require.Positive(t, throttled)
}
