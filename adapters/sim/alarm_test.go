package sim

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// The second setting finds a timer that has fired, and a goroutine that has not yet left its select.
func TestTimerAlarmIsSetToNowRepeatedly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for range 100 {
			a, start := newTimerAlarm(), time.Now()
			require.True(t, a.wait())
			woken := make(chan bool)
			go func() { woken <- a.wait() }()
			synctest.Wait()
			for range 3 {
				a.set(0)
			}
			require.True(t, <-woken)
			require.Zero(t, time.Since(start))

			a.set(time.Second)
			require.True(t, a.wait())
			require.Equal(t, time.Second, time.Since(start), "a setting replaces the earlier ones")
			a.close()
		}
	})
}
