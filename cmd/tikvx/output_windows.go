package main

import (
	"io/fs"
	"os"
	"syscall"
)

// hasOneLink reports whether a file is known to have no other hard link.
func hasOneLink(path string, _ fs.FileInfo) bool {
	file, err := os.Open(path)
	if err != nil {
		return false
	}
	defer file.Close()
	var info syscall.ByHandleFileInformation
	return syscall.GetFileInformationByHandle(syscall.Handle(file.Fd()), &info) == nil && info.NumberOfLinks == 1
}

// copyOwner does nothing, because a new file inherits access from its directory.
func copyOwner(string, fs.FileInfo) bool { return true }

// syncDirectory does nothing, because package os cannot sync a directory on Windows.
func syncDirectory(string) error { return nil }
