package app

import (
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
		require.NoError(t, db.startBarrier())
		require.NotNil(t, db.gcHolds.register(h))
		h.releaseAsync()
		h.notifyBarrier()
		time.Sleep(time.Hour)
		requests := pd.requests.Load()
		time.Sleep(time.Hour)
		require.Equal(t, requests, pd.requests.Load())
	})
}
