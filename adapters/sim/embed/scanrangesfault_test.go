package embed_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app"
)

// TestLaterRangesHideNoPairs: ScanRanges gives what a Scan of each range gives, also if a later range cannot be read.
func TestLaterRangesHideNoPairs(t *testing.T) {
	w, err := sim.New(sim.Config{RawKeys: true, Splits: [][]byte{[]byte("m")}})
	require.NoError(t, err)
	defer w.Close()
	db, _, err := embed.Tasks(w, "client", 1)
	require.NoError(t, err)
	regions := w.Regions()
	w.Transfer(regions[0].ID, 1)
	w.Transfer(regions[1].ID, 2)
	done := false
	w.Go("client", func(task *sim.Task) {
		defer func() { done = true }()
		task.Sleep(time.Minute)
		ctx, cancel := embed.Context(w, time.Minute)
		defer cancel()
		raw := db.Raw()
		require.NoError(t, raw.Put(ctx, []byte("a"), []byte("1")))
		require.NoError(t, raw.Put(ctx, []byte("z"), []byte("1")))
		delayReplies(w, 2, time.Hour) // answers nothing
		ranges := []app.KeyRange{{Start: []byte("a"), End: []byte("b")}, {Start: []byte("y")}}
		read := func(scan func(ctx context.Context, yield func(app.KV, error) bool)) (pairs int, first time.Duration) {
			ctx, cancel := embed.Context(w, 2*time.Second)
			defer cancel()
			began := w.Now()
			scan(ctx, func(_ app.KV, err error) bool {
				if err == nil && pairs == 0 {
					first = w.Now().Sub(began)
				}
				if err == nil {
					pairs++
				}
				return err == nil
			})
			return pairs, first
		}
		one, first := read(func(ctx context.Context, yield func(app.KV, error) bool) {
			for _, r := range ranges {
				raw.Scan(ctx, app.Range(r.Start, r.End))(yield)
			}
		})
		t.Logf("Scan of each range: %d pairs, the first after %v", one, first)
		all, first := read(func(ctx context.Context, yield func(app.KV, error) bool) { raw.ScanRanges(ctx, ranges)(yield) })
		t.Logf("ScanRanges: %d pairs, the first after %v", all, first)
		require.Equal(t, one, all)
	})
	w.Run(w.Now().Add(time.Hour), func() bool { return done })
	require.True(t, done)
}
