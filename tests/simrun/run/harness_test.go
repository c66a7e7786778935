package run

import "testing"

// sized returns the number of seeds for a test: full, or short with the flag -short.
func sized[T any](full, short T) T {
	if testing.Short() {
		return short
	}
	return full
}
