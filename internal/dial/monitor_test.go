package dial

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// The first system call after an idle period must be an ordinary call. A busy connection then makes only raw calls, and
// an idle connection keeps no timer armed.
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
