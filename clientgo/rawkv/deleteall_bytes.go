//go:build !valueentry

package rawkv

// emptyBoundsDeleteAll is false for client-go v2.0.7, whose DeleteRange deletes nothing if both bounds are empty.
const emptyBoundsDeleteAll = false
