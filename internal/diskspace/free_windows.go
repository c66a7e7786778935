package diskspace

import (
	"syscall"
	"unsafe"
)

// Free returns the number of bytes that this user can still write to the file system of dir.
func Free(dir string) (free int64, isKnown bool) {
	query := syscall.NewLazyDLL("kernel32.dll").NewProc("GetDiskFreeSpaceExW")
	name, err := syscall.UTF16PtrFromString(dir)
	if err != nil || query.Find() != nil {
		return 0, false
	}
	var available uint64
	succeeded, _, _ := query.Call(uintptr(unsafe.Pointer(name)), uintptr(unsafe.Pointer(&available)), 0, 0)
	return int64(min(available, 1<<62)), succeeded != 0
}
