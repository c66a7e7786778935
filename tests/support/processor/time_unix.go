//go:build unix

package processor

import (
	"syscall"
	"time"
)

// Time returns the time that all threads of this process have used on all processors, in user mode and in the kernel,
// garbage collection included; 0 when the system does not tell.
func Time() time.Duration {
	var usage syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage); err != nil {
		return 0
	}
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}
