//go:build !unix && !windows

package main

import "io/fs"

// hasOneLink returns true on systems that do not count hard links.
func hasOneLink(string, fs.FileInfo) bool { return true }

// copyOwner does nothing on systems without Unix ownership, where a new file inherits access from its directory.
func copyOwner(string, fs.FileInfo) bool { return true }

// syncDirectory does nothing on systems that cannot sync a directory.
func syncDirectory(string) error { return nil }
