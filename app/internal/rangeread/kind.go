package rangeread

import (
	"context"
	"errors"
	"time"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/internal/clientaccess"
	"github.com/tikvx/tikvx/core/key"
)

const (
	// ProbeRegions and probeTimeout limit the search of HasKeysAtStart. Without them it would visit every region of a
	// cluster that has no keys of the wanted kind.
	ProbeRegions = 16
	probeTimeout = 2 * time.Second
	// probeKeys is the number of keys that a search for raw keys reads outside keyspaces. One is not enough, because a raw
	// scan there also returns the versions of transactional keys; see [key.IsVersion].
	probeKeys = 16
)

// HasKeysAtStart reports whether the first regions of a range have raw keys, or transactional keys if raw is false. It
// returns false if the search fails.
func HasKeysAtStart(ctx context.Context, db *app.Client, raw bool, r app.KeyRange) bool {
	found, _ := FindKeysAtStart(ctx, db, raw, r) // found is false after an error
	return found
}

// FindKeysAtStart is like [HasKeysAtStart], but returns the error of a search that has failed or timed out.
func FindKeysAtStart(ctx context.Context, db *app.Client, raw bool, r app.KeyRange) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	return FindKeys(ctx, db, raw, r, ProbeRegions)
}

// FindKeys reports whether a range has raw keys, or transactional keys if raw is false. regions is the number of
// regions to search from the start of the range, or 0 for all. If the stores reject requests for that kind of keys, the
// result is false.
func FindKeys(ctx context.Context, db *app.Client, raw bool, r app.KeyRange, regions int) (bool, error) {
	admin, scan := db.Admin().Raw(), clientaccess.Of(db).RawProbe().Scan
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
		// With API version 1, a raw scan of the column family "write" finds the commit records of transactional keys (TiKV:
		// src/storage/mod.rs: rawkv_cf). Stores with another version reject one of the two kinds, and the scan is empty or
		// fails.
		scan = clientaccess.Of(db).RawProbe(app.ColumnFamily("write")).Scan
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
		case err != nil || limit == 1 || !key.IsVersion(kv.Key):
			return err == nil, err
		}
	}
	return false, nil
}

// encodedBound returns a bound of a transactional range in the stores' memcomparable encoding. An open bound stays
// open.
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

// InKeyspace reports whether the client has a keyspace, in which the two kinds of keys are stored apart.
func InKeyspace(db *app.Client) bool { return clientaccess.Of(db).Codec(key.Raw).Keyspace != nil }
