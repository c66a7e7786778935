package dial

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// TestRawCallsNeedATimer shows that the first call after a pause is an ordinary one, that a busy connection makes no
// further ones, and that an idle one has no timer.
func TestRawCallsNeedATimer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMonitorTimer()
		pass := func(periods time.Duration) {
			time.Sleep(periods * monitorPeriod)
			synctest.Wait()
		}
		for range 3 {
			require.False(t, m.allowsRaw())
			for range 5 {
				for range busyCalls {
					require.True(t, m.allowsRaw())
				}
				pass(1)
			}
			require.True(t, m.allowsRaw())
			pass(1)
			require.False(t, m.timer.Stop(), "a timer is set after a period with one call")
		}
	})
}
