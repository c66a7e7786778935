//go:build !valueentry

package rawkv

// emptyBoundsDeleteAll is false for client-go v2.0.7, which takes two empty bounds for an empty range.
const emptyBoundsDeleteAll = false
