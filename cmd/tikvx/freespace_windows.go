package main

import "golang.org/x/sys/windows"

// freeSpace returns the number of bytes that this user can still write to the file system of dir.
func freeSpace(dir string) (free int64, isKnown bool) {
	var available uint64
	name, err := windows.UTF16PtrFromString(dir)
	if err == nil {
		err = windows.GetDiskFreeSpaceEx(name, &available, nil, nil)
	}
	return int64(min(available, 1<<62)), err == nil
}
