//go:build !(linux || darwin || freebsd || windows)

package main

// freeSpace reports that the free space of a file system is not known on this platform.
func freeSpace(string) (free int64, isKnown bool) { return 0, false }
