package scenarios_test

import (
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/ports"
)

// A rate limiter counts each request with a swap, and passes on the TTL of its window.
func TestKeyThatPassesOnItsTTLExpires(t *testing.T) {
	t.Parallel()
	run(t, sim.Config{API: sim.APIV1TTL, RawKeys: true}, func(w *simtest.World, db *tikvx.Client) {
		ctx, raw, key, began := w.Context(), db.Raw(), b("rate/caller"), time.Now()
		w.NoErr(raw.Put(ctx, key, key, tikvx.TTL(10*time.Second)))
		var last time.Duration
		for time.Since(began) < time.Minute {
			time.Sleep(300 * time.Millisecond)
			left, err := raw.TTL(ctx, key)
			if errors.Is(err, tikvx.ErrNotFound) {
				break
			}
			w.NoErr(err)
			w.NoErr(errorOf(raw.CompareAndSwap(ctx, key, key, key, tikvx.TTL(left))))
			last = left
		}
		require.Equal(w, time.Millisecond, last)
		require.WithinRange(w, time.Now(), began.Add(10*time.Second), began.Add(11300*time.Millisecond))
	})
}

func TestOnlyATTLOfOneMillisecondGetsNoExtraSecond(t *testing.T) {
	t.Parallel()
	run(t, sim.Config{RawKeys: true}, func(w *simtest.World, db *tikvx.Client) {
		var sent []uint64
		w.Intercept(ports.VerbRawPut, func(x *sim.Exchange) { sent = append(sent, x.Request.(*ports.RawPutRequest).TTL) })
		for _, ttl := range []time.Duration{time.Millisecond, 2 * time.Millisecond, time.Second} {
			w.NoErr(db.Raw().Put(w.Context(), b("k"), nil, tikvx.TTL(ttl)))
		}
		require.Equal(w, []uint64{1, 2, 2}, sent)
	})
}

// A store with API v2 says that a deleted key never expires.
func TestTTLOfADeletedKeyInAKeyspace(t *testing.T) {
	t.Parallel()
	run(t, sim.Config{API: sim.APIV2}, func(w *simtest.World, _ *tikvx.Client) {
		ctx, key := w.Context(), b("session")
		raw, other := w.Client("app", tikvx.WithKeyspace("DEFAULT")).Raw(), w.Client("other", tikvx.WithKeyspace("DEFAULT"))
		w.NoErr(raw.Put(ctx, key, nil))
		ttl, err := raw.TTL(ctx, key)
		w.NoErr(err)
		require.Zero(w, ttl)

		w.NoErr(raw.Delete(ctx, key))
		require.ErrorIs(w, errorOf(raw.TTL(ctx, key)), tikvx.ErrNotFound)

		// The key is written again before the read that confirms the answer.
		w.Intercept(ports.VerbRawGet, func(x *sim.Exchange) { x.Delay(2 * time.Second) })
		time.AfterFunc(time.Second, func() { w.NoErr(other.Raw().Put(ctx, key, nil, tikvx.TTL(time.Hour))) })
		ttl, err = raw.TTL(ctx, key)
		w.NoErr(err)
		require.Equal(w, time.Hour, ttl.Round(time.Minute))
	})
}

func TestOnlyAZeroTTLInAKeyspaceIsConfirmed(t *testing.T) {
	t.Parallel()
	run(t, sim.Config{RawKeys: true}, func(w *simtest.World, db *tikvx.Client) {
		w.Intercept(ports.VerbRawGet, func(*sim.Exchange) { w.Errorf("a TTL was confirmed") })
		tenant := w.Client("tenant", tikvx.WithKeyspace("DEFAULT"))
		for raw, ttl := range map[*tikvx.Raw]time.Duration{db.Raw(): 0, tenant.Raw(): time.Hour} {
			w.NoErr(raw.Put(w.Context(), b("k"), nil, tikvx.TTL(ttl)))
			w.NoErr(errorOf(raw.TTL(w.Context(), b("k"))))
		}
	})
}
