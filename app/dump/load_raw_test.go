package dump

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// A write adds a second to its TTL. A load must not add it again.
func TestRepeatedCopiesKeepTheTimeOfExpiry(t *testing.T) {
	simulate(t, sim.Config{API: sim.APIV1TTL, RawKeys: true}, 1, func(w *simtest.World, db *app.Client) {
		ctx, raw, key := w.Context(), db.Raw(), []byte("session")
		time.Sleep(300 * time.Millisecond) // keeps the requests away from the turn of a second
		began := time.Now()
		w.NoErr(raw.Put(ctx, key, key, app.TTL(time.Minute)))
		for round := range 5 {
			time.Sleep(time.Until(began.Add(time.Duration(round+1) * time.Second)))
			text := dumpOf(w, db, WriteOptions{Raw: true, TTLs: true})
			w.NoErr(raw.Delete(ctx, key))
			_, err := Load(ctx, db, file(text), LoadOptions{})
			w.NoErr(err)
		}
		time.Sleep(time.Until(began.Add(time.Minute)))
		_, err := raw.Get(ctx, key)
		w.NoErr(err)
		time.Sleep(time.Second)
		_, err = raw.Get(ctx, key)
		require.ErrorIs(w, err, app.ErrNotFound)
	})
}

// A second can begin while a request is in flight. That must not move the time of expiry.
func TestCopiesAtTheTurnOfASecondKeepTheTimeOfExpiry(t *testing.T) {
	simulate(t, sim.Config{API: sim.APIV1TTL, RawKeys: true}, 1, func(w *simtest.World, db *app.Client) {
		ctx, raw, key := w.Context(), db.Raw(), []byte("session")
		sleepUntil := func(offset time.Duration) {
			time.Sleep(time.Until(time.Now().Truncate(time.Second).Add(2*time.Second + offset)))
		}
		expiry := func() int64 {
			sleepUntil(500 * time.Millisecond)
			ttl, err := raw.TTL(ctx, key)
			w.NoErr(err)
			return time.Now().Add(ttl).Unix()
		}
		w.NoErr(raw.Put(ctx, key, key, app.TTL(time.Hour)))
		want := expiry()
		w.Intercept(ports.VerbRawBatchPut, func(x *sim.Exchange) { x.Delay(30 * time.Millisecond) })
		w.Intercept(ports.VerbRawGetKeyTTL, func(x *sim.Exchange) {
			x.OnReply(func(ports.Reply) { x.Delay(30 * time.Millisecond) })
		})
		for offset := -200 * time.Millisecond; offset < 30*time.Millisecond; offset += 10 * time.Millisecond {
			sleepUntil(offset)
			text := dumpOf(w, db, WriteOptions{Raw: true})
			w.NoErr(raw.Delete(ctx, key))
			sleepUntil(offset)
			_, err := Load(ctx, db, file(text), LoadOptions{})
			w.NoErr(err)
			require.Equal(w, want, expiry(), offset)
		}
	})
}

// A store with API v2 says that a deleted key never expires. Two sessions are deleted after the dump's scan, and one of
// them is written again after the dump has asked for its TTL.
func TestDumpSavesNoDeletedKeyAsPermanent(t *testing.T) {
	simulate(t, sim.Config{API: sim.APIV2}, 1, func(w *simtest.World, _ *app.Client) {
		ctx, db := w.Context(), w.Client("dump", app.WithKeyspace("DEFAULT"))
		users, gone, renewed := w.Client("users", app.WithKeyspace("DEFAULT")).Raw(), []byte("a"), []byte("b")
		store(w, db, true, numbered(20))
		w.NoErr(users.BatchPut(ctx, []app.KV{{Key: gone, TTL: time.Minute}, {Key: renewed, TTL: time.Minute}}))
		stop := w.Intercept(ports.VerbRawGetKeyTTL, func(x *sim.Exchange) { x.Delay(time.Second) })
		reads := 0
		w.Intercept(ports.VerbRawBatchGet, func(x *sim.Exchange) {
			reads++
			x.Delay(10 * time.Second)
		})
		w.Intercept(ports.VerbRawGet, func(*sim.Exchange) { reads++ })
		time.AfterFunc(500*time.Millisecond, func() {
			w.NoErr(users.BatchDelete(ctx, [][]byte{gone, renewed}))
			time.Sleep(5 * time.Second)
			w.NoErr(users.Put(ctx, renewed, renewed, app.TTL(time.Minute)))
		})
		text := dumpOf(w, db, WriteOptions{Raw: true, TTLs: true})
		require.LessOrEqual(w, reads, 2, "one read for each page")
		stop()

		w.NoErr(users.DeleteRange(ctx, []byte("a"), []byte("z")))
		_, err := Load(ctx, db, file(text), LoadOptions{})
		w.NoErr(err)
		require.Len(w, contents(w, db, true), 21)
		time.Sleep(time.Hour)
		require.Equal(w, numbered(20), contents(w, db, true))
	})
}
