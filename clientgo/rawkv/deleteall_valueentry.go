//go:build valueentry

package rawkv

// emptyBoundsDeleteAll is true for client-go since February 2026, whose DeleteRange deletes all keys if both bounds are
// empty.
const emptyBoundsDeleteAll = true
