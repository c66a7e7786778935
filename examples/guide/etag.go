package guide

import (
	"context"
	"errors"

	"github.com/tikvx/tikvx"
)

var errStaleETag = errors.New("the value has changed")

// PutIfMatch replaces a value if its ETag is still the given one, and returns the new ETag. The ETag is the value's
// commit timestamp, which each write of the key changes.
func PutIfMatch(
	ctx context.Context, db *tikvx.Client, key, value []byte, etag tikvx.Timestamp,
) (tikvx.Timestamp, error) {
	var commit tikvx.Commit
	err := db.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) error {
		current, err := tx.GetVersion(ctx, key)
		if err != nil {
			return err
		}
		if current.TS != etag {
			return errStaleETag
		}
		return tx.Put(key, value)
	}, tikvx.ReportCommit(&commit))
	return commit.TS, err
}
