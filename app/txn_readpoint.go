package app

import (
	"context"
	"slices"

	"github.com/tikvx/tikvx/core/pessimistic"
	"github.com/tikvx/tikvx/ports"
)

// ReadPoint returns the access to the client behind r, and the timestamp of the snapshot in which r now reads the keys.
// It sends no request.
//
// The timestamp is 0 if r may see other versions: if its transaction has written or locked one of the keys or is
// [Pipelined], and if its snapshot has no time or [ReadCommitted]. It is also 0 in a search, which must see every
// read. The access is zero if r reads no client.
func (Access) ReadPoint(ctx context.Context, r Reader, keys ...[]byte) (Access, ports.Timestamp) {
	t, s, err := sourceOf(ctx, r)
	if t != nil {
		s = &t.snapshot
	}
	if err != nil || s == nil || s.client == nil {
		return Access{}, 0
	}
	a := Access{s}
	switch {
	case s.client.settings.pacer != nil, s.options.isolation != ports.IsolationSI, s.ts == ports.MaxTimestamp:
		return a, 0
	case t == nil:
		return a, s.ts
	}
	locked := t.lockedVersions()
	isOwn := func(key []byte) bool { _, err := t.Written(key); return err == nil || locked.Has(key) }
	if t.flusher != nil || slices.ContainsFunc(keys, isOwn) {
		return a, 0
	}
	return a, withSession(&t.locks, (*pessimistic.Session).ReadTS)
}
