package rangeread

import (
	"context"
	"errors"
	"time"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/core/key"
)

const (
	// ProbeRegions and probeTimeout limit the search of HasKeysAtStart, which would visit every region of a cluster that
	// lacks the kind.
	ProbeRegions = 16
	probeTimeout = 2 * time.Second
	// probeKeys is the number of keys among which a search looks for a raw one.
	probeKeys = 16
)

// HasKeysAtStart reports whether it finds a kind of keys in the first regions of a range. An error counts as none.
func HasKeysAtStart(ctx context.Context, db *app.Client, raw bool, r app.KeyRange) bool {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	found, _ := FindKeys(ctx, db, raw, r, ProbeRegions) // an error means that none was found
	return found
}

// FindKeys searches for a kind of keys in the first regions of a range, or in all of them if regions is 0. Stores that
// reject the kind have no such keys.
func FindKeys(ctx context.Context, db *app.Client, raw bool, r app.KeyRange, regions int) (bool, error) {
	admin, scan := db.Admin().Raw(), AccessOf(db).RawProbe().Scan
	switch {
	case r.Empty():
		return false, nil
	case raw:
	case InKeyspace(db):
		snapshot, err := db.Snapshot(ctx)
		if err != nil {
			return false, err
		}
		admin, scan = db.Admin(), snapshot.Scan
	default:
		// With API version 1, this column family has the commit records (TiKV: src/storage/mod.rs: rawkv_cf). Stores with
		// another version reject one of the two kinds, and the scan is empty or fails.
		scan = AccessOf(db).RawProbe(app.ColumnFamily("write")).Scan
		r = app.KeyRange{Start: encodedBound(r.Start), End: encodedBound(r.End)}
	}
	if regions > 0 {
		var err error
		if r.End, err = endOfFirstRegions(ctx, admin, r, regions); err != nil {
			return false, err
		}
	}
	limit := 1
	if raw && !InKeyspace(db) {
		limit = probeKeys
	}
	for kv, err := range scan(ctx, app.Range(r.Start, r.End), app.Limit(limit), app.KeysOnly()) {
		switch {
		case errors.Is(err, app.ErrRejected), errors.Is(err, app.ErrUnsupported):
			return false, nil
		case err != nil || limit == 1 || !IsVersionKey(kv.Key):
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

// IsVersionKey reports whether k is an encoded key followed by a timestamp. Outside keyspaces, TiKV stores long
// transactional values under such keys, and a raw scan returns them.
func IsVersionKey(k []byte) bool {
	const timestampLen = 8
	if len(k) < timestampLen {
		return false
	}
	_, err := key.AppendDecoded(nil, k[:len(k)-timestampLen])
	return err == nil
}

// AccessOf returns the access to a client.
func AccessOf(db *app.Client) app.Access { return app.AccessOf(db.SnapshotAt(0)) }

// InKeyspace reports whether the client has a keyspace, in which the two kinds of keys are stored apart.
func InKeyspace(db *app.Client) bool { return AccessOf(db).Codec(key.Raw).Keyspace != nil }
