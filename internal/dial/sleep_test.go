package dial_test

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/internal/dial"
)

func TestSleepEndsAfterItsDurationOrWithItsContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		began := time.Now()
		require.True(t, dial.Sleep(ctx, time.Second))
		require.Equal(t, time.Second, time.Since(began))
		require.False(t, dial.Sleep(ctx, time.Hour))
		require.Equal(t, time.Minute, time.Since(began))
		require.False(t, dial.Sleep(ctx, 0))
	})
}

// With timers, these calls crash the race detector.
func TestConcurrentSleepsWithoutDurationReturnAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		var sleepers sync.WaitGroup
		for i := range 4 {
			sleepers.Go(func() {
				for range 50_000 {
					if !dial.Sleep(t.Context(), time.Duration(-i)) {
						assert.Fail(t, "Sleep reported a cancellation")
					}
				}
			})
		}
		sleepers.Wait()
		require.Zero(t, time.Since(began))
	})
}
