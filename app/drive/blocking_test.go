package drive

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/ports"
)

// A caller that is in Wait is counted, with either kind of context. The count is read before the signal is given.
func TestCallerInWaitIsCounted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, ctx := range []context.Context{context.Background(), t.Context()} {
			w := newTestWoken()
			waiter := w.newWaiter().(*blocking)
			go waiter.Wait(ctx)
			synctest.Wait()
			waiter.count(&w.byStore, wokenByStore)
			before := w.counts()
			waiter.Wake()
			synctest.Wait()
			require.Equal(t, [2]int32{0, 1}, before)
			require.Zero(t, w.counts())
		}
	})
}

// A caller that is not in Wait may be in a hook, or in the code of the program, for any time.
func TestCallersOutsideOfWaitAreNotCounted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestWoken()
		waiter := w.newWaiter().(*blocking)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		waiter.wakeFor(ports.EventReply)
		require.Zero(t, w.counts(), "before Wait")
		waiter.Wait(ctx)
		require.NoError(t, ctx.Err(), "the earlier reply ends Wait")
		waiter.Wait(ctx)
		require.Error(t, ctx.Err())
		waiter.wakeFor(ports.EventTimestamp)
		require.Zero(t, w.counts(), "after the context has ended")
	})
}

// A caller counts once, for the first answer that wakes it.
func TestWokenCallerIsCounted(t *testing.T) {
	for kind, want := range map[ports.EventKind][2]int32{
		ports.EventTimestamp: {1, 0}, ports.EventReply: {0, 1}, ports.EventTimer: {0, 0},
	} {
		w := newTestWoken()
		waiter := w.newWaiter().(*blocking)
		waiter.state.Store(inWait) // as with a goroutine that gets no processor
		o := &operation{waiter: waiter}
		for range 2 {
			o.runner, o.waiting = caller, true
			o.Post(ports.Event{Kind: kind, Now: 1})
			require.Equal(t, want, w.counts(), "%s", kind)
		}
		require.Len(t, waiter.signal, 1)
	}
}
