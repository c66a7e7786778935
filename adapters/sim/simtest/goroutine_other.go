//go:build !(amd64 || arm64) || !gc || purego

package simtest

// goroutineAddress returns 0, so that [goroutineID] identifies every goroutine.
func goroutineAddress() uintptr { return 0 }
