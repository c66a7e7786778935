package dump

import (
	"context"
	"time"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/core/key"
)

const (
	// probeRegions and probeTimeout limit the search of HasKeys, which would visit every region of a cluster that lacks
	// the kind.
	probeRegions = 16
	probeTimeout = 2 * time.Second
	// probeKeys is the number of keys among which HasKeys looks for a raw one.
	probeKeys = 16
)

// HasKeys reports whether it finds raw keys, or else transactional keys, in the client's keyspace, or in the cluster if
// the client has none. It can look for either kind, and does not fix the kind that the client serves.
//
// The search covers the first 16 regions and takes at most two seconds, so false means that no key was found, also
// after an error. Outside keyspaces, deleted transactional keys count until garbage collection has removed them.
func HasKeys(ctx context.Context, db *app.Client, raw bool) bool {
	if ctx == nil || db == nil {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	return findKeys(ctx, db, raw, endOfFirstRegions)
}

// hasKeysAnywhere is HasKeys without its limits on regions and time.
func hasKeysAnywhere(ctx context.Context, db *app.Client, raw bool) bool {
	return findKeys(ctx, db, raw, func(context.Context, *app.Admin) ([]byte, error) { return nil, nil })
}

// findKeys searches for a kind of keys below the key that endOf returns.
func findKeys(
	ctx context.Context, db *app.Client, raw bool, endOf func(context.Context, *app.Admin) ([]byte, error),
) bool {
	admin, scan := db.Admin().Raw(), accessOf(db).RawProbe().Scan
	switch {
	case raw:
	case inKeyspace(db):
		snapshot, err := db.Snapshot(ctx)
		if err != nil {
			return false
		}
		admin, scan = db.Admin(), snapshot.Scan
	default:
		// With API version 1, this column family has the commit records (TiKV: src/storage/mod.rs: rawkv_cf). Stores with
		// another version reject one of the two kinds, and the scan is empty or fails.
		scan = accessOf(db).RawProbe(app.ColumnFamily("write")).Scan
	}
	end, err := endOf(ctx, admin)
	if err != nil {
		return false
	}
	limit := 1
	if raw && !inKeyspace(db) {
		limit = probeKeys
	}
	for kv, err := range scan(ctx, app.Range(nil, end), app.Limit(limit), app.KeysOnly()) {
		if err != nil || limit == 1 || !isVersionKey(kv.Key) {
			return err == nil
		}
	}
	return false
}

// endOfFirstRegions returns the key at which the first probeRegions regions end.
func endOfFirstRegions(ctx context.Context, admin *app.Admin) (end []byte, _ error) {
	n := 0
	for region, err := range admin.Regions(ctx, app.KeyRange{}) {
		if n++; err != nil || n == probeRegions {
			return region.Range.End, err
		}
	}
	return nil, nil
}

// isVersionKey reports whether k is an encoded key followed by a timestamp. Outside keyspaces, TiKV stores long
// transactional values under such keys, and a raw scan returns them.
func isVersionKey(k []byte) bool {
	const timestampLen = 8
	if len(k) < timestampLen {
		return false
	}
	_, err := key.AppendDecoded(nil, k[:len(k)-timestampLen])
	return err == nil
}

func accessOf(db *app.Client) app.Access { return app.AccessOf(db.SnapshotAt(0)) }

// inKeyspace reports whether the client has a keyspace, in which the two kinds of keys are stored apart.
func inKeyspace(db *app.Client) bool { return accessOf(db).Codec(key.Raw).Keyspace != nil }
