// Package feedfind finds the feeds of a client's keyspace, for dumps, loads and backups.
package feedfind

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/internal/barriers"
	"github.com/tikvx/tikvx/app/internal/clientaccess"
	"github.com/tikvx/tikvx/app/internal/feedrecord"
	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/ports"
)

// HomeOf returns the cluster and the keyspace of a client.
func HomeOf(db *app.Client) feedrecord.Home {
	home := feedrecord.Home{Cluster: db.Admin().ClusterID(), Keyspace: ports.NullKeyspace}
	if keyspace := clientaccess.Of(db).Codec(key.Txn).Keyspace; keyspace != nil {
		home.Keyspace = keyspace.ID
	}
	return home
}

// At returns the feeds that have a GC barrier, or one of the further keys, as of a timestamp. 0 selects the present.
func At(ctx context.Context, db *app.Client, at ports.Timestamp, keys ...[]byte) ([]feedrecord.Feed, error) {
	state, err := db.Admin().GCState(ctx)
	if err != nil && !errors.Is(err, app.ErrUnsupported) { // feeds cannot run on such a PD
		return nil, err
	}
	keys = key.Sorted(append(barriers.FeedKeys(db.Keyspace(), state.Barriers), keys...))
	if at == 0 && len(keys) > 0 {
		if at, err = db.Timestamp(ctx); err != nil {
			return nil, err
		}
	}
	return feedrecord.Read(ctx, db.SnapshotAt(at).BatchGet, keys, db.Limits().Key)
}

// Touching returns the feeds that a file of r must list. Their keys may lie in unavailable regions outside r, so it
// takes at most limit, and a quarter of the time that ctx has left.
func Touching(
	ctx context.Context, db *app.Client, at ports.Timestamp, r app.KeyRange, limit time.Duration,
) ([]feedrecord.Feed, error) {
	if deadline, ok := ctx.Deadline(); ok {
		limit = min(limit, time.Until(deadline)/4)
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	feeds, err := At(ctx, db, at)
	return slices.DeleteFunc(feeds, func(f feedrecord.Feed) bool { return !f.Touches(r) }), err
}
