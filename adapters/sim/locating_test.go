package sim_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/ports/porttest"
)

// Client.Locating is true from the first region lookup until the last one succeeds or fails.
func TestLocatingIsTrueDuringRegionLookups(t *testing.T) {
	w := newWorld(t)
	c, box := w.Client("c"), make(porttest.Mailbox, 8)
	ask := func(q ports.Query, timeout time.Duration) { c.Ask(&q, w.Now().Add(timeout), ports.Tok{}, box) }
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
