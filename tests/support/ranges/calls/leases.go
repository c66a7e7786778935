package calls

import (
	"context"
	"errors"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/lease"
)

// listLeases relies on the target's values being no lease records: the listing reports each key with ErrFormat.
func listLeases(ctx context.Context, t *Target, r app.KeyRange) error {
	s, err := t.db.Snapshot(ctx)
	if err != nil {
		return err
	}
	var keys []string
	for holder, err := range lease.ListRange(ctx, s, r) {
		if err := expectError(err, lease.ErrFormat); err != nil {
			return err
		}
		keys = append(keys, string(holder.Key))
	}
	_, err = lease.PruneRange(ctx, t.db, r)
	if len(keys) > 0 {
		err = expectError(err, lease.ErrFormat)
	}
	return errors.Join(err, t.expectKeys(r, keys), t.expectData(ctx, r, original, original))
}
