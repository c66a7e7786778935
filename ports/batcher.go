package ports

// Batcher is a [Network] or an [Oracle] that sends the requests of several calls in one message.
//
// Deprecated: the client does not yield to other goroutines, and never calls UseYield.
type Batcher interface {
	// UseYield has no effect.
	UseYield(yield func())
}
