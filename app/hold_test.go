package app

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/ports"
)

// barrierless is a PD that does not answer requests for barriers, and counts them.
type barrierless struct {
	*cluster
	asked atomic.Int64
}

// Administer implements [ports.Admin].
func (b *barrierless) Administer(_ *ports.AdminRequest, _ ports.Instant, tok ports.Tok, sink ports.Sink) {
	b.asked.Add(1)
	sink.Post(ports.Event{Kind: ports.EventRefused, Tok: tok, Cause: ports.Cause{Kind: ports.CauseTimeout}})
}

// TestHoldIsLeftWhileItBegins: a transaction may end while a loop of the client begins its hold. No barrier is wanted
// for it after that.
func TestHoldIsLeftWhileItBegins(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pd := &barrierless{cluster: newCluster()}
		p := pd.ports()
		p.Placement = pd
		db, err := New(p)
		require.NoError(t, err)
		defer func() { require.NoError(t, db.Close(t.Context())) }()
		h := &Hold{client: db, ts: 1}
		require.NoError(t, db.startBarrier())
		require.NotNil(t, db.holds.register(h))
		h.releaseAsync()
		h.notifyBarrier()
		time.Sleep(time.Hour)
		asked := pd.asked.Load()
		time.Sleep(time.Hour)
		require.Equal(t, asked, pd.asked.Load())
	})
}
