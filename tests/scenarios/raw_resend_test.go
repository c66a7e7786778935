package scenarios_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/ports"
)

// The connection breaks, and the request arrives a second later. If the client sent a second copy and reported success,
// the first copy would undo the caller's next write.
func TestRawWriteThatMayArriveLateIsNotSentAgain(t *testing.T) {
	t.Parallel()
	for name, verb := range map[string]ports.Verb{
		"put": ports.VerbRawPut, "delete": ports.VerbRawDelete, "batch put": ports.VerbRawBatchPut,
		"batch delete": ports.VerbRawBatchDelete, "delete range": ports.VerbRawDeleteRange,
	} {
		run(t, sim.Config{RawKeys: true}, func(w *simtest.World, db *tikvx.Client) {
			sent := 0
			w.Intercept(verb, func(x *sim.Exchange) {
				sent++
				if sent <= 2 {
					x.Fail(ports.CauseConnection)
					x.Delay(time.Second)
				}
			})
			write := rawWrites()[name]
			require.Equal(w, tikvx.Unknown, tikvx.OutcomeOf(write(w.Context(), db.Raw())), name)
			require.Equal(w, 1, sent, name)
			require.NoError(w, write(w.Context(), db.Raw(tikvx.Unordered())), name)
			require.Equal(w, 3, sent, name)
		})
	}
}

// Only the reply is lost. Another client sees the session and revokes it. A second copy would bring it back.
func TestRawPutWithLostReplyDoesNotUndoADelete(t *testing.T) {
	t.Parallel()
	run(t, sim.Config{RawKeys: true}, func(w *simtest.World, db *tikvx.Client) {
		key, other := b("session"), w.Client("other").Raw()
		w.Script("lose-reply verb=RawPut")
		w.Go("login", func(ctx context.Context) error {
			require.Equal(w, tikvx.Unknown, tikvx.OutcomeOf(db.Raw().Put(ctx, key, b("ada"))))
			return nil
		})
		time.Sleep(time.Second)
		w.NoErr(errorOf(other.Get(w.Context(), key)))
		w.NoErr(other.Delete(w.Context(), key))
		w.WaitFor(time.Minute, time.Minute)
		require.ErrorIs(w, errorOf(other.Get(w.Context(), key)), tikvx.ErrNotFound)
	})
}

// Each region has a default timeout of its own, and a request that has timed out is not repeated.
func TestRawDeleteRangeHasATimeoutForEachRegion(t *testing.T) {
	t.Parallel()
	run(t, sim.Config{RawKeys: true, Splits: keyList("b", "c", "d")}, func(w *simtest.World, _ *tikvx.Client) {
		raw := w.Client("hasty", tikvx.WithDefaultTimeout(2*time.Second)).Raw()
		sent := 0
		w.Intercept(ports.VerbRawDeleteRange, func(x *sim.Exchange) {
			sent++
			if sent == 6 {
				x.Delay(3 * time.Second)
			} else {
				x.Delay(1700 * time.Millisecond)
			}
		})
		w.NoErr(raw.DeleteRange(w.Context(), []byte{0}, nil))
		require.Equal(w, 4, sent)
		err := raw.DeleteRange(w.Context(), []byte{0}, nil)
		require.ErrorIs(w, err, tikvx.ErrUnavailable)
		require.Equal(w, tikvx.Unknown, tikvx.OutcomeOf(err))
		require.Equal(w, 6, sent)
	})
}
