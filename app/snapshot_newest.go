package app

import (
	"context"

	"github.com/tikvx/tikvx/ports"
)

// Get returns the newest committed value of a key, or [ErrNotFound] if the key does not exist. It sees every commit
// that was acknowledged to any client before the call, including async and one-phase commits. Two calls are not one
// snapshot: use [Client.View] for keys that must be consistent with each other.
//
// Get requests no timestamp, so it needs one round trip, and works while PD is down if the key's region is cached. Only
// a lock on the key can make it ask PD, to decide whether the lock has expired. It waits for at most one transaction.
//
// Get reads at [ports.MaxTimestamp], and the options are those of such a snapshot: the leader always serves the read,
// and [StaleRead] and [CacheReads] cause [ErrMisuse].
func (c *Client) Get(ctx context.Context, key []byte, opts ...SnapshotOption) (_ []byte, err error) {
	const op = "get"
	s := c.SnapshotAt(ports.MaxTimestamp, opts...)
	defer c.observe(&ctx, &err, op, 1, s.options.cost).end(&err)
	if err := s.checkGet(ctx, op, key); err != nil {
		return nil, err
	}
	return s.get(ctx, op, key)
}
