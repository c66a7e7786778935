//go:build unix

package processor

import (
	"syscall"
	"time"
)

// Time returns the user and system CPU time of all threads of this process, including garbage collection. It returns 0
// if the system call fails.
func Time() time.Duration {
	var usage syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage); err != nil {
		return 0
	}
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}
