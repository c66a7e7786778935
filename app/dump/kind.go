package dump

import (
	"context"
	"errors"
	"time"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/core/key"
)

const (
	// probeRegions and probeTimeout limit the search of HasKeys, which would visit every region of a cluster that lacks
	// the kind.
	probeRegions = 16
	probeTimeout = 2 * time.Second
	// probeKeys is the number of keys among which a search looks for a raw one.
	probeKeys = 16
)

// HasKeys reports whether it finds raw keys, or else transactional keys, in the client's keyspace, or in the cluster if
// the client has none. It can look for either kind, and does not fix the kind that the client serves.
//
// The search covers the first 16 regions and takes at most two seconds, so false means that no key was found, also
// after an error. Outside keyspaces, deleted transactional keys count until garbage collection has removed them.
func HasKeys(ctx context.Context, db *app.Client, raw bool) bool {
	return ctx != nil && db != nil && hasKeysAtStart(ctx, db, raw, app.KeyRange{})
}

// hasKeysAtStart is HasKeys for the first regions of a range.
func hasKeysAtStart(ctx context.Context, db *app.Client, raw bool, r app.KeyRange) bool {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	found, _ := findKeys(ctx, db, raw, r, probeRegions) // an error means that none was found
	return found
}

// findKeys searches for a kind of keys in the first regions of a range, or in all of them if regions is 0. Stores that
// reject the kind have no such keys.
func findKeys(ctx context.Context, db *app.Client, raw bool, r app.KeyRange, regions int) (bool, error) {
	admin, scan := db.Admin().Raw(), accessOf(db).RawProbe().Scan
	switch {
	case r.Empty():
		return false, nil
	case raw:
	case inKeyspace(db):
		snapshot, err := db.Snapshot(ctx)
		if err != nil {
			return false, err
		}
		admin, scan = db.Admin(), snapshot.Scan
	default:
		// With API version 1, this column family has the commit records (TiKV: src/storage/mod.rs: rawkv_cf). Stores with
		// another version reject one of the two kinds, and the scan is empty or fails.
		scan = accessOf(db).RawProbe(app.ColumnFamily("write")).Scan
		r = app.KeyRange{Start: encodedBound(r.Start), End: encodedBound(r.End)}
	}
	if regions > 0 {
		var err error
		if r.End, err = endOfFirstRegions(ctx, admin, r, regions); err != nil {
			return false, err
		}
	}
	limit := 1
	if raw && !inKeyspace(db) {
		limit = probeKeys
	}
	for kv, err := range scan(ctx, app.Range(r.Start, r.End), app.Limit(limit), app.KeysOnly()) {
		switch {
		case errors.Is(err, app.ErrRejected), errors.Is(err, app.ErrUnsupported):
			return false, nil
		case err != nil || limit == 1 || !isVersionKey(kv.Key):
			return err == nil, err
		}
	}
	return false, nil
}

// encodedBound returns the bound of a transactional range as the stores have it.
func encodedBound(k []byte) []byte {
	if len(k) == 0 {
		return nil
	}
	return key.AppendMemcomparable(nil, k)
}

// endOfFirstRegions returns the key at which the first n regions of a range end.
func endOfFirstRegions(ctx context.Context, admin *app.Admin, r app.KeyRange, n int) ([]byte, error) {
	for region, err := range admin.Regions(ctx, r) {
		n--
		if err != nil || n == 0 && len(region.Range.End) > 0 && r.Contains(region.Range.End) {
			return region.Range.End, err
		}
	}
	return r.End, nil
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
