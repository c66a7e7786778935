//go:build (amd64 || arm64) && gc && !purego

package simtest

import "unsafe"

// goroutineAddress returns the address of the calling goroutine's descriptor, which no other live goroutine has. It is
// a thousand times cheaper than [goroutineID]. The build tag purego switches it off.
func goroutineAddress() unsafe.Pointer
