//go:build linux || darwin || dragonfly || freebsd || netbsd || openbsd

package backup

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"syscall"
)

// lockFile creates a file if necessary, and locks it until it is closed or the process ends.
func lockFile(path string) (*os.File, error) {
	file, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}
	err = syscall.Flock(int(file.Fd()), syscall.LOCK_EX|syscall.LOCK_NB)
	if err == nil {
		return file, nil
	}
	_ = file.Close() // nothing was written
	if errors.Is(err, syscall.EWOULDBLOCK) {
		return nil, ErrInUse
	}
	return nil, &fs.PathError{Op: "lock", Path: path, Err: err}
}

func syncDir(open func(string) (*os.File, error), path string) error {
	dir, err := open(path)
	if err != nil {
		return err
	}
	err = dir.Sync()
	if errors.Is(err, syscall.EINVAL) { // some network file systems cannot sync a directory
		err = nil
	}
	return cmp.Or(err, dir.Close())
}
