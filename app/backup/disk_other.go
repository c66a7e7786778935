//go:build !(linux || darwin || dragonfly || freebsd || netbsd || openbsd || windows)

package backup

import (
	"errors"
	"io/fs"
	"os"
)

// lockFile fails, since this platform has no file lock that the package knows.
func lockFile(path string) (*os.File, error) {
	return nil, &fs.PathError{Op: "lock", Path: path, Err: errors.ErrUnsupported}
}

func syncDir(func(string) (*os.File, error), string) error { return nil }
