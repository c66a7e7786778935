//go:build !(linux || darwin || freebsd || windows)

package diskspace

// Free reports that the free space of a file system is not known on this platform.
func Free(string) (free int64, isKnown bool) { return 0, false }
