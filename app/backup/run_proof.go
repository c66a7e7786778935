package backup

import (
	"context"
	"time"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/internal/callerr"
	"github.com/tikvx/tikvx/app/internal/clientaccess"
	"github.com/tikvx/tikvx/app/internal/rangeread"
	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/ports"
)

// proofTimeout limits the scans of a proof, which visit one region after another and must not hold up a segment.
const proofTimeout = 2 * time.Second

// provesUnchanged reports whether it can prove that no key of a range has changed within a segment. Equal snapshots at
// the segment's ends do not prove that, since a key can come and go between them. The steps must keep their order:
//
//  1. The snapshot at the segment's end has no pair. Once it is read, nothing more can commit up to that timestamp, and
//     each put up to it has its write record: a committed put that is still a lock would be in the snapshot.
//  2. The column family "write" has no record in the range. Rollbacks and old versions also prevent the proof.
//  3. GC has not passed the segment's start, so it has removed no record of the segment.
func (r *runner) provesUnchanged(ctx context.Context, keys app.KeyRange, segment entry) (bool, error) {
	limited, cancel := context.WithTimeout(ctx, proofTimeout)
	defer cancel()
	if r.mayHavePairs(limited, keys, segment.through) || r.mayHaveWriteRecords(limited, keys) {
		return false, callerr.ContextError(ctx, "backup")
	}
	err := rangeread.CheckSafePoint(ctx, r.db, "backup", segment.after)
	return err == nil, err
}

// mayHavePairs reports whether the scan of a range at a timestamp finds a pair, or fails.
func (r *runner) mayHavePairs(ctx context.Context, keys app.KeyRange, at ports.Timestamp) bool {
	snapshot := r.db.SnapshotAt(at, app.NotFillCache())
	for range snapshot.Scan(ctx, app.Range(keys.Start, keys.End), app.Limit(1), app.KeysOnly()) {
		return true
	}
	return false
}

// mayHaveWriteRecords reports whether a raw scan finds a write record in a range, or fails. With API version 1, TiKV
// applies the bounds to the stored keys, which are a memcomparable key and a timestamp. Version 2 rejects the scan
// (src/storage/mod.rs: raw_scan, rawkv_cf).
func (r *runner) mayHaveWriteRecords(ctx context.Context, keys app.KeyRange) bool {
	start, end := key.AppendMemcomparable(nil, keys.Start), keys.End
	if len(end) > 0 {
		end = key.AppendMemcomparable(nil, end)
	}
	records := clientaccess.Of(r.db).RawProbe(app.ColumnFamily("write"))
	for range records.Scan(ctx, app.Range(start, end), app.Limit(1), app.KeysOnly()) {
		return true
	}
	return false
}
