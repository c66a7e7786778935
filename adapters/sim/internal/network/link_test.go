package network

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/ports"
)

// linkTo returns the link for the requested address even if the store has moved or shares a cache slot with another
// store.
func TestLinkToFollowsAddresses(t *testing.T) {
	c := &Client{}
	for _, id := range []ports.StoreID{1, 2, 5, 1} {
		for _, way := range [][2]string{{"a", ""}, {"a", ""}, {"b", ""}, {"b", "a"}, {"b", ""}} {
			got := c.linkTo(ports.Endpoint{Store: id, Address: way[0]}, way[1])
			require.Same(t, c.linkVia(way[0], way[1]), got)
		}
	}
}
