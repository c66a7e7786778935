//go:build !unix

package main

import "io/fs"

// copyOwner does nothing on systems without Unix ownership, where a new file inherits access from its directory.
func copyOwner(string, fs.FileInfo) bool { return true }

// syncDirectory does nothing on systems that cannot sync a directory.
func syncDirectory(string) error { return nil }
