//go:build !valueentry

package error

// These texts are spelled as in client-go v2.0.7.
const (
	noWaitText      = "lock acquired failed and no wait is setted"
	interruptedText = "query interruppted"
)
