package simtest

import "syscall"

// setOFDLock is F_OFD_SETLK, which package syscall lacks.
const setOFDLock = 37

// unlockFile releases the locks of flock, and the open file description locks of fcntl. The other locks of fcntl belong
// to the whole process, so they never exclude a start.
func unlockFile(fd uintptr) {
	// The calls fail only for a file that cannot have such locks.
	_ = syscall.Flock(int(fd), syscall.LOCK_UN)
	_ = syscall.FcntlFlock(fd, setOFDLock, &syscall.Flock_t{Type: syscall.F_UNLCK})
}
