package embed_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// TestBlindCommitOnHotKeyEnds: "z" has a newer version whenever a request of the distant client arrives. Its commit
// gets a single key by a forced lock, and gives up on several before its prewrite of "a" has blocked readers for long.
func TestBlindCommitOnHotKeyEnds(t *testing.T) {
	for hot, want := range map[string]error{"z": nil, "yz": app.ErrConflict} {
		w, err := sim.New(sim.Config{Splits: [][]byte{[]byte("m")}})
		require.NoError(t, err)
		intercept(w, "far", ports.VerbNone, func(x *sim.Exchange) { x.Delay(20 * time.Millisecond) })
		far, _, err := embed.Tasks(w, "far", 1, app.FastCommits())
		require.NoError(t, err)
		near, _, err := embed.Tasks(w, "near", 2, app.FastCommits())
		require.NoError(t, err)
		ctx, ended := context.Background(), false
		writer := w.Go("writer", func(task *sim.Task) {
			for ; !ended; task.Sleep(10 * time.Millisecond) {
				require.NoError(t, write(ctx, near, "z", "hot"))
			}
		})
		w.Go("blind", func(*sim.Task) {
			defer func() { ended = true }()
			tx, err := far.Begin(ctx, app.Pessimistic())
			require.NoError(t, err)
			for _, k := range []byte("a" + hot) {
				require.NoError(t, tx.Put([]byte{k}, []byte("v")))
			}
			begin := w.Now()
			_, err = tx.Commit(ctx)
			require.True(t, errors.Is(err, want), "%s: %v", hot, err)
			require.Less(t, w.Now().Sub(begin), 4*time.Second)
		})
		require.True(t, w.Run(w.Now().Add(time.Hour), writer.Done))
		w.Close()
	}
}
