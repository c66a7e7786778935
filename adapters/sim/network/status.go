package network

import (
	"bytes"
	"slices"

	"github.com/tikvx/tikvx/ports"
)

// Name returns the name that the process was given.
func (c *Client) Name() string { return c.name }

// Crashed reports whether the process was crashed.
func (c *Client) Crashed() bool { return c.crashed }

// Waits reports whether the process has asked PD the same, and has no answer yet.
func (c *Client) Waits(query *ports.Query) bool {
	return slices.ContainsFunc(c.asked, func(q *question) bool {
		return q.placement && q.query.Kind == query.Kind && q.query.Store == query.Store &&
			bytes.Equal(q.query.Key, query.Key) && bytes.Equal(q.query.End, query.End)
	})
}

// Vain returns the instant of PD's last answer to this process that did not contain the address of a store, 0 if there
// was none.
func (c *Client) Vain(id ports.StoreID) ports.Instant { return c.unlocated[id] }

// Locating reports whether the process has asked PD for regions, and has no answer yet.
func (c *Client) Locating() bool { return c.lookups > 0 }

// lookup reports whether a question is about regions.
func (q *question) lookup() bool {
	return q.placement && q.query.Kind != ports.QueryStore && q.query.Kind != ports.QueryStores
}

// Pending returns how many calls and questions of the process have no answer yet.
func (c *Client) Pending() int {
	n := len(c.asked)
	for _, l := range c.links {
		n += len(l.calls)
	}
	return n
}
