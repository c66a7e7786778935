//go:build !(linux || darwin || dragonfly || freebsd || netbsd || openbsd || windows)

package backup

import (
	"errors"
	"io"
	"io/fs"
)

// lockFile fails, since this platform has no file lock that the package knows.
func lockFile(path string) (io.Closer, error) {
	return nil, &fs.PathError{Op: "lock", Path: path, Err: errors.ErrUnsupported}
}

func syncDir(string) error { return nil }
