package drive

import "context"

// blockingWaiter is the default [Waiter]. It blocks the caller's goroutine.
type blockingWaiter struct{ signal chan struct{} }

func newBlockingWaiter() Waiter { return &blockingWaiter{signal: make(chan struct{}, 1)} }

// Wait implements [Waiter].
func (b *blockingWaiter) Wait(ctx context.Context) {
	done := ctx.Done()
	if done == nil { // a receive is cheaper than a select, and even a one-key read transaction waits twice
		<-b.signal
		return
	}
	select {
	case <-b.signal:
	case <-done:
	}
}

// Wake implements [Waiter].
func (b *blockingWaiter) Wake() {
	select {
	case b.signal <- struct{}{}:
	default:
	}
}
