//go:build unix

package main

import (
	"io/fs"
	"os"
	"syscall"
)

// copyOwner gives partial the owner and group of the file that info describes. It returns false if that fails, or if
// the file has other hard links, which a rename would leave with the old content.
func copyOwner(partial string, info fs.FileInfo) bool {
	stat, ok := info.Sys().(*syscall.Stat_t)
	return ok && stat.Nlink == 1 && os.Chown(partial, int(stat.Uid), int(stat.Gid)) == nil
}
