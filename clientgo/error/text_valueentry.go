//go:build valueentry

package error

// noWaitText is spelled as in client-go after v2.0.7.
const noWaitText = "lock acquired failed and no wait is set"
