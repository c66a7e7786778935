package app

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/ports"
)

// timeoutPD is a PD whose admin requests, such as those for GC barriers, all time out. It counts the requests.
type timeoutPD struct {
	*cluster
	requests atomic.Int64
}

// Administer implements [ports.Admin].
func (b *timeoutPD) Administer(_ *ports.AdminRequest, _ ports.Instant, tok ports.Tok, sink ports.Sink) {
	b.requests.Add(1)
	sink.Post(ports.Event{Kind: ports.EventRefused, Tok: tok, Cause: ports.Cause{Kind: ports.CauseTimeout}})
}

// A transaction may finish while the client's event loop is acquiring its GC hold. The client must then stop requesting
// a barrier for it.
func TestHoldReleasedDuringAcquireStopsRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pd := &timeoutPD{cluster: newCluster(t)}
		p := pd.ports()
		p.Placement = pd
		db, err := New(p)
		require.NoError(t, err)
		defer func() { require.NoError(t, db.Close(t.Context())) }()
		h := &Hold{client: db, ts: 1}
		require.NoError(t, db.gcHolds.startBarrier(db))
		require.NotNil(t, db.gcHolds.register(h))
		h.releaseAsync()
		h.notifyBarrier()
		time.Sleep(time.Hour)
		requests := pd.requests.Load()
		time.Sleep(time.Hour)
		require.Equal(t, requests, pd.requests.Load())
	})
}

// slowBarrierCancel blocks the barrier machine at its cancellation until the channel is closed.
type slowBarrierCancel chan struct{}

// Visit implements [sm.Visitor].
func (resume slowBarrierCancel) Visit(machine, _ string, kind ports.EventKind) {
	if machine == "gc.Barrier" && kind == ports.EventCancel {
		<-resume
	}
}

// Close can wake a call before the barrier machine has given that call a verdict.
func TestCloseEndsTheWaitsOfAHoldWithErrClosed(t *testing.T) {
	for name, wait := range map[string]func(context.Context, *Hold) error{
		"hold": func(ctx context.Context, h *Hold) error { return h.acquire(ctx, "hold", h.client.deadline(ctx)) },
		"release": func(ctx context.Context, h *Hold) error {
			h.acquireAsync()
			return h.Release(ctx)
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			pd, resume := &timeoutPD{cluster: newCluster(t)}, make(slowBarrierCancel)
			p := pd.ports()
			p.Placement = pd
			db, err := New(p, WithVisitor(resume))
			require.NoError(t, err)
			result := make(chan error, 1)
			go func() {
				defer close(resume)
				result <- wait(t.Context(), &Hold{client: db, ts: 1})
			}()
			synctest.Wait()
			require.NoError(t, db.Close(t.Context()))
			require.ErrorIs(t, <-result, ErrClosed, name)
		})
	}
}
