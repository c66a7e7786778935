package drive

import (
	"context"
	"sync/atomic"

	"github.com/tikvx/tikvx/ports"
)

// blocking is production's waiter: it blocks the caller's goroutine.
type blocking struct {
	signal chan struct{}
	woken  *woken
	state  atomic.Uint32
}

// States of a blocking waiter. Only a caller that is in Wait counts as woken: any other may take as long as it likes.
const (
	outOfWait = iota
	inWait
	wokenByOracle
	wokenByStore
)

// Wait implements [Waiter].
func (b *blocking) Wait(ctx context.Context) {
	done := ctx.Done()
	b.state.Store(inWait)
	if done == nil { // cheaper than a select, and two of them are made in a transaction that reads one key
		<-b.signal
	} else {
		select {
		case <-b.signal:
		case <-done:
		}
	}
	switch b.state.Swap(outOfWait) {
	case wokenByOracle:
		b.woken.byOracle.remove()
	case wokenByStore:
		b.woken.byStore.remove()
	}
}

// Wake implements [Waiter].
func (b *blocking) Wake() {
	select {
	case b.signal <- struct{}{}:
	default:
	}
}

// wakeFor wakes the caller, and counts it until it runs if the event is a timestamp or a reply.
func (b *blocking) wakeFor(kind ports.EventKind) {
	switch kind {
	case ports.EventTimestamp:
		b.count(&b.woken.byOracle, wokenByOracle)
	case ports.EventReply:
		b.count(&b.woken.byStore, wokenByStore)
	default:
	}
	b.Wake()
}

func (b *blocking) count(in *wokenCallers, state uint32) {
	in.add() // first, because the caller may go on at any moment
	if !b.state.CompareAndSwap(inWait, state) {
		in.remove()
	}
}
