//go:build valueentry

package rawkv

// emptyBoundsDeleteAll is true for client-go since February 2026, which takes two empty bounds for all keys.
const emptyBoundsDeleteAll = true
