package ports

// Batcher is a [Network] or an [Oracle] that sends the requests of several calls in one message.
type Batcher interface {
	// UseYield sets the function to call before a message is put together, in place of runtime.Gosched. It lets the
	// callers run that were answered a moment ago, and that are likely to send their next requests. It waits for neither
	// a timer nor an answer, and may be called from any goroutine. If clients share the port, the last function holds:
	// the requests of the others may need more messages.
	UseYield(yield func())
}
