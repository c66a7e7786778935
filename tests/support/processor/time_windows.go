package processor

import (
	"syscall"
	"time"
)

// Time returns the time that all threads of this process have used on all processors, in user mode and in the kernel,
// garbage collection included; 0 when the system does not tell.
func Time() time.Duration {
	self, err := syscall.GetCurrentProcess()
	if err != nil {
		return 0
	}
	var created, exited, kernel, user syscall.Filetime
	if err := syscall.GetProcessTimes(self, &created, &exited, &kernel, &user); err != nil {
		return 0
	}
	return span(kernel) + span(user)
}

// span is a length of time in units of 100 ns; Filetime.Nanoseconds would take it for a date.
func span(t syscall.Filetime) time.Duration {
	return time.Duration(int64(t.HighDateTime)<<32+int64(t.LowDateTime)) * 100
}
