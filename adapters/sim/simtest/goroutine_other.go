//go:build !(amd64 || arm64) || !gc || purego

package simtest

import "unsafe"

// goroutineAddress returns nil, so that [goroutineID] identifies every goroutine.
func goroutineAddress() unsafe.Pointer { return nil }
