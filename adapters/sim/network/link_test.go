package network

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/ports"
)

// A request takes the link to its address, also when its store has moved, or shares a place with another store.
func TestLinkToFollowsAddresses(t *testing.T) {
	c := &Client{}
	for _, id := range []ports.StoreID{1, 2, 5, 1} {
		for _, way := range [][2]string{{"a", ""}, {"a", ""}, {"b", ""}, {"b", "a"}, {"b", ""}} {
			got := c.linkTo(ports.Endpoint{Store: id, Address: way[0]}, way[1])
			require.Same(t, c.linkVia(way[0], way[1]), got)
		}
	}
}
