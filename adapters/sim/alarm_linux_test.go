package sim

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

// A Go timer would wake an idle process up to a millisecond late, which is ten times the length of a simulated call.
func TestAlarmInRealTimeIsAKernelTimerWithoutRounding(t *testing.T) {
	const d = 100 * time.Microsecond
	a, isTimerfd := newAlarm().(*timerfdAlarm)
	require.True(t, isTimerfd)
	defer a.close()
	began := time.Now()
	a.set(d)
	var left unix.ItimerSpec
	require.NoError(t, a.raw.Control(func(fd uintptr) { require.NoError(t, unix.TimerfdGettime(int(fd), &left)) }))
	require.LessOrEqual(t, time.Duration(left.Value.Nano()), d)
	require.True(t, a.wait())
	require.GreaterOrEqual(t, time.Since(began), d)
}
