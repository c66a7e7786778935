package drive

import "context"

// blocking is production's waiter: it blocks the caller's goroutine.
type blocking struct{ signal chan struct{} }

func newBlocking() Waiter { return &blocking{signal: make(chan struct{}, 1)} }

// Wait implements [Waiter].
func (b *blocking) Wait(ctx context.Context) {
	done := ctx.Done()
	if done == nil { // cheaper than a select, and two of them are made in a transaction that reads one key
		<-b.signal
		return
	}
	select {
	case <-b.signal:
	case <-done:
	}
}

// Wake implements [Waiter].
func (b *blocking) Wake() {
	select {
	case b.signal <- struct{}{}:
	default:
	}
}
