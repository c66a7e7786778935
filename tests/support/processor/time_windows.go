package processor

import (
	"syscall"
	"time"
)

// Time returns the user and system CPU time of all threads of this process, including garbage collection. It returns 0
// if the system call fails.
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

// span converts a Filetime that counts units of 100 ns to a duration. Filetime.Nanoseconds would treat it as a date.
func span(t syscall.Filetime) time.Duration {
	return time.Duration(int64(t.HighDateTime)<<32+int64(t.LowDateTime)) * 100
}
