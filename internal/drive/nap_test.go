package drive

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/ports"
)

// A Nap ends when it is woken, when its time is up, when its context is done, and when Drain is or has been called.
func TestNapEndsOnWakeTimeoutOrDrain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, _ := startDriver(nil)
		nap := func(ctx context.Context, n *Nap, length time.Duration) (woken bool, took time.Duration) {
			began := time.Now()
			until := ports.Never
			if length > 0 {
				until = d.Now().Add(length)
			}
			woken = d.Nap(ctx, n, until)
			return woken, time.Since(began)
		}
		n := &Nap{}
		time.AfterFunc(time.Second, n.Wake)
		woken, took := nap(context.Background(), n, 0)
		require.True(t, woken)
		require.Equal(t, time.Second, took)
		woken, took = nap(context.Background(), &Nap{}, 2*time.Second)
		require.False(t, woken)
		require.Equal(t, 2*time.Second, took)
		ctx, cancel := context.WithTimeout(context.Background(), 3*time.Second)
		defer cancel()
		woken, took = nap(ctx, &Nap{}, 0)
		require.False(t, woken)
		require.Equal(t, 3*time.Second, took)
		time.AfterFunc(4*time.Second, func() { _ = d.Drain(context.Background()) })
		for _, left := range []time.Duration{4 * time.Second, 0} {
			woken, took = nap(context.Background(), &Nap{}, 0)
			require.False(t, woken)
			require.Equal(t, left, took)
		}
		closeDriver(t, d)
	})
}
