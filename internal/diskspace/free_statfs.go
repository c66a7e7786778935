//go:build linux || darwin || freebsd

package diskspace

import (
	"os"
	"syscall"
)

// Free returns the number of bytes that this user can still write to the file system of dir.
func Free(dir string) (free int64, isKnown bool) {
	var s syscall.Statfs_t
	if syscall.Statfs(dir, &s) != nil || s.Blocks == 0 { // ramfs and some FUSE file systems report no size
		return 0, false
	}
	blocks := float64(s.Bavail)
	if os.Geteuid() == 0 {
		blocks = float64(s.Bfree) // includes the reserved blocks
	}
	return int64(min(max(blocks, 0)*float64(s.Bsize), 1<<62)), true
}
