package sim_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/ports/porttest"
)

// A client is locating from its first question about regions until the last one is answered or refused.
func TestLocating(t *testing.T) {
	w := newWorld(t)
	c, box := w.Client("c"), make(porttest.Mailbox, 8)
	ask := func(q ports.Query, patience time.Duration) { c.Ask(&q, w.Now().Add(patience), ports.Tok{}, box) }
	wait := func(d time.Duration) { w.Run(w.Now().Add(d), nil) }

	ask(ports.Query{Kind: ports.QueryStore, Store: 1}, time.Second)
	c.Timestamp(ports.Never, ports.Tok{}, box)
	require.False(t, c.Locating())
	ask(ports.Query{Kind: ports.QueryRegion}, time.Second)
	require.True(t, c.Locating())
	wait(time.Second)
	require.False(t, c.Locating())

	ask(ports.Query{Kind: ports.QueryRegion}, 0)
	ask(ports.Query{Kind: ports.QueryRegion}, time.Second)
	wait(0)
	require.True(t, c.Locating(), "one of the two is refused")
	c.Close()
	wait(0)
	require.False(t, c.Locating())
}
