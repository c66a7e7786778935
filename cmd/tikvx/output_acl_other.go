//go:build !linux

package main

// copyACL does nothing, so a replaced file gets the access control list of a new file in its directory.
func copyACL(_, _ string) bool { return true }
