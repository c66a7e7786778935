package guide

import (
	"context"

	"github.com/tikvx/tikvx"
)

// mirror keeps a copy of the keys with a prefix until ctx ends. It calls use whenever the copy equals the snapshot at a
// later timestamp.
func mirror(ctx context.Context, db *tikvx.Client, prefix []byte, use func(map[string]string, tikvx.Timestamp)) error {
	snap, err := db.Snapshot(ctx)
	if err != nil {
		return err
	}
	pairs := map[string]string{}
	for kv, err := range snap.Scan(ctx, tikvx.Prefix(prefix)) {
		if err != nil {
			return err
		}
		pairs[string(kv.Key)] = string(kv.Value)
	}
	for batch, err := range db.Watch(ctx, tikvx.PrefixRange(prefix), snap.TS()) {
		if err != nil {
			return err // after ErrTooOld, start again with a new snapshot
		}
		for _, c := range batch.Changes {
			if c.Deleted {
				delete(pairs, string(c.Key))
			} else {
				pairs[string(c.Key)] = string(c.Value)
			}
		}
		use(pairs, batch.Through)
	}
	return nil
}
