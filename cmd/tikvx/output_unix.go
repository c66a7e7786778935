//go:build unix

package main

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"syscall"
)

// hasOneLink reports whether a file is known to have no other hard link.
func hasOneLink(_ string, info fs.FileInfo) bool {
	stat, ok := info.Sys().(*syscall.Stat_t)
	return ok && stat.Nlink == 1
}

// copyOwner gives partial the owner and group of the file that info describes, and reports whether it has succeeded.
func copyOwner(partial string, info fs.FileInfo) bool {
	stat, ok := info.Sys().(*syscall.Stat_t)
	return ok && os.Chown(partial, int(stat.Uid), int(stat.Gid)) == nil
}

// syncDirectory syncs a directory's entries. It is no error if the directory is not readable, or if its file system
// cannot sync directories.
func syncDirectory(path string) error {
	dir, err := os.Open(path)
	if err == nil {
		err = cmp.Or(dir.Sync(), dir.Close())
	}
	if errors.Is(err, fs.ErrPermission) || errors.Is(err, syscall.EINVAL) || errors.Is(err, errors.ErrUnsupported) {
		return nil
	}
	return err
}
