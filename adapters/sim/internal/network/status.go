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

// Waits reports whether the client has an equal PD query in flight.
func (c *Client) Waits(query *ports.Query) bool {
	return slices.ContainsFunc(c.queries, func(q *pendingQuery) bool {
		return q.isPlacement && !q.query.Separate && q.query.Kind == query.Kind && q.query.Store == query.Store &&
			q.query.Buckets == query.Buckets && bytes.Equal(q.query.Key, query.Key) && bytes.Equal(q.query.End, query.End) &&
			slices.EqualFunc(q.query.Keys, query.Keys, bytes.Equal)
	})
}

// Vain returns the time of the last PD response to this client that lacked the store's address, or 0 if there was none.
func (c *Client) Vain(id ports.StoreID) ports.Instant { return c.addressMissingAt[id] }

// Locating reports whether the client has a region lookup in flight.
func (c *Client) Locating() bool { return c.regionLookups > 0 }

// AwaitsAddress reports whether the client has a lookup of the store's address in flight.
func (c *Client) AwaitsAddress(id ports.StoreID) bool {
	return slices.ContainsFunc(c.queries, func(q *pendingQuery) bool {
		return q.isPlacement && q.query.Kind == ports.QueryStore && q.query.Store == id
	})
}

// FailedLookups returns the number of the client's region lookups that have ended with an error.
func (c *Client) FailedLookups() int { return c.failedLookups }

// isRegionLookup reports whether the query looks up regions.
func (q *pendingQuery) isRegionLookup() bool {
	return q.isPlacement && q.query.Kind != ports.QueryStore && q.query.Kind != ports.QueryStores
}

// Pending returns the number of the client's in-flight store requests, open streams and feeds, PD requests and probes.
func (c *Client) Pending() int {
	n := len(c.queries)
	for _, l := range c.links {
		n += len(l.calls)
		if !c.crashed {
			n += len(l.streams) + len(l.feeds)
		}
	}
	return n
}
