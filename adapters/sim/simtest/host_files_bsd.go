//go:build darwin || dragonfly || freebsd || netbsd || openbsd

package simtest

import "syscall"

// unlockFile releases the locks of flock. That fails only for a file that cannot have any.
func unlockFile(fd uintptr) { _ = syscall.Flock(int(fd), syscall.LOCK_UN) }
