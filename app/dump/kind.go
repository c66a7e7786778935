package dump

import (
	"context"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/internal/rangeread"
)

// HasKeys reports whether it finds raw keys, or else transactional keys, in the client's keyspace, or in the cluster if
// the client has none. It can look for either kind, and does not fix the kind that the client serves.
//
// The search covers the first 16 regions and takes at most two seconds, so false means that no key was found, also
// after an error. Outside keyspaces, deleted transactional keys count until garbage collection has removed them.
func HasKeys(ctx context.Context, db *app.Client, raw bool) bool {
	return ctx != nil && db != nil && rangeread.HasKeysAtStart(ctx, db, raw, app.KeyRange{})
}
