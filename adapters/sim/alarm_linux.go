package sim

import (
	"os"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// newAlarm returns an alarm with a precision of tens of microseconds, where possible. An idle Go process sleeps in
// epoll_wait, whose timeout is in whole milliseconds, but a readable descriptor wakes the process at once.
func newAlarm() alarm {
	if usesVirtualTime() {
		return newTimerAlarm()
	}
	fd, err := unix.TimerfdCreate(unix.CLOCK_MONOTONIC, unix.TFD_NONBLOCK|unix.TFD_CLOEXEC)
	if err != nil {
		return newTimerAlarm()
	}
	file := os.NewFile(uintptr(fd), "timerfd")
	raw, err := file.SyscallConn()
	if err != nil {
		_ = file.Close()
		return newTimerAlarm()
	}
	return &timerfdAlarm{file: file, raw: raw}
}

// usesVirtualTime reports whether the caller runs in a [testing/synctest] bubble. The clock of a bubble does not
// advance during a system call.
func usesVirtualTime() bool {
	began := time.Now()
	for {
		pause := unix.NsecToTimespec(int64(time.Microsecond))
		if unix.Nanosleep(&pause, nil) == nil {
			return time.Since(began) == 0
		}
	}
}

// timerfdAlarm is an alarm based on a Linux timerfd.
type timerfdAlarm struct {
	file *os.File
	raw  syscall.RawConn
}

func (a *timerfdAlarm) set(d time.Duration) {
	// A value of zero would switch the timer off.
	value := unix.ItimerSpec{Value: unix.NsecToTimespec(int64(max(d, 1)))}
	// Control fails only after the alarm is closed.
	_ = a.raw.Control(func(fd uintptr) { _ = unix.TimerfdSettime(int(fd), 0, &value, nil) })
}

func (a *timerfdAlarm) wait() bool {
	var expirations [8]byte
	_, err := a.file.Read(expirations[:])
	return err == nil
}

func (a *timerfdAlarm) close() { _ = a.file.Close() }
