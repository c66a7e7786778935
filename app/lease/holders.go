package lease

import (
	"bytes"
	"context"
	"iter"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/internal/callerr"
	"github.com/tikvx/tikvx/ports"
)

// pruneBatch is the most records that one transaction of Prune deletes. At four round trips of 30 ms that is 1,000 a
// second. A larger batch would conflict more often with new holders.
const pruneBatch = 128

// Get returns the holder of key at the snapshot's timestamp. It fails with [app.ErrNotFound] if the key has no live
// record, and with [ErrFormat] if it has other data.
func Get(ctx context.Context, s *app.Snapshot, key []byte) (Holder, error) {
	if err := checkSnapshot("get lease", s); err != nil {
		return Holder{}, err
	}
	record, err := readRecord(ctx, s, bytes.Clone(key))
	switch {
	case err != nil:
		return Holder{}, err
	case !isLive(record, s.TS()):
		return Holder{}, app.ErrNotFound
	}
	return *record, nil
}

// List returns the holders of the keys with a prefix that are live at the snapshot's timestamp, in key order. A key
// whose value is not a lease record yields [ErrFormat] and a Holder with only that key, and the loop may continue. Any
// other error is the last item, at which the loop must stop; see [app.Snapshot.Scan].
//
// The key of an expired lease stays stored until a new holder overwrites it or [Prune] deletes it. Ordinary reads still
// see that key, and a watch reports nothing when a lease expires.
func List(ctx context.Context, s *app.Snapshot, prefix []byte) iter.Seq2[Holder, error] {
	return ListRange(ctx, s, app.PrefixRange(prefix))
}

// ListRange is [List] for the keys of a range, such as one of package app/tuple.
func ListRange(ctx context.Context, s *app.Snapshot, r app.KeyRange) iter.Seq2[Holder, error] {
	within := app.Within(r)
	return func(yield func(Holder, error) bool) {
		if err := checkSnapshot("list leases", s); err != nil {
			yield(Holder{}, err)
			return
		}
		for kv, err := range s.Scan(ctx, within) {
			if err != nil {
				if yield(Holder{}, err) {
					continue // so the snapshot learns that the error was ignored
				}
				return
			}
			record, err := decode(kv.Key, kv.Value)
			if err != nil && !yield(Holder{Key: kv.Key}, err) || isLive(record, s.TS()) && !yield(*record, nil) {
				return
			}
		}
	}
}

// checkSnapshot rejects a nil snapshot, and one at MaxTimestamp, at which every record would count as expired.
func checkSnapshot(op string, s *app.Snapshot) error {
	if s == nil {
		return callerr.Misuse(op, "snapshot", "must not be nil")
	}
	searchOf(app.AccessOf(s).Client()).OnTimestampUse("the Holder of a lease")
	if s.TS() == ports.MaxTimestamp {
		return callerr.Misuse(op, "snapshot",
			"every lease has expired at MaxTimestamp; pass a snapshot from Client.Snapshot")
	}
	return nil
}

// Prune deletes the expired lease records among the keys with a prefix. Such records remain when holders stop without a
// release. Prune returns how many it has certainly deleted, even if it fails. It skips keys whose value is not a lease
// record, and returns [ErrFormat] for them after it has pruned the rest. It may run while other clients hold or acquire
// the leases.
func Prune(ctx context.Context, db *app.Client, prefix []byte) (int, error) {
	return PruneRange(ctx, db, app.PrefixRange(prefix))
}

// PruneRange is [Prune] for the keys of a range.
func PruneRange(ctx context.Context, db *app.Client, r app.KeyRange) (int, error) {
	if err := checkCall(ctx, "prune leases", db); err != nil {
		return 0, err
	}
	defer searchOf(db).BeginOperation(ctx, "pruning")()
	s, err := db.Snapshot(ctx)
	if err != nil {
		return 0, err
	}
	var expired [][]byte
	var formatErr error
	pruned := 0
	for kv, err := range s.Scan(ctx, app.Within(r)) {
		if err != nil {
			return pruned, err
		}
		switch record, err := decode(kv.Key, kv.Value); {
		case err != nil:
			formatErr = err
		case !isLive(record, s.TS()):
			expired = append(expired, bytes.Clone(kv.Key))
		}
		if len(expired) == pruneBatch {
			n, err := deleteExpired(ctx, db, expired)
			if err != nil {
				return pruned, err
			}
			pruned, expired = pruned+n, nil
		}
	}
	n, err := deleteExpired(ctx, db, expired)
	if err != nil {
		return pruned, err
	}
	return pruned + n, formatErr
}

// deleteExpired deletes, in one transaction, those keys whose records are still expired, and returns their number.
func deleteExpired(ctx context.Context, db *app.Client, keys [][]byte) (deleted int, err error) {
	if len(keys) == 0 {
		return 0, nil
	}
	err = db.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
		deleted = 0
		pairs, err := tx.BatchGet(ctx, keys)
		if err != nil {
			return err
		}
		for _, kv := range pairs {
			if record, err := decode(kv.Key, kv.Value); err != nil || isLive(record, tx.StartTS()) {
				continue
			}
			if err := tx.Delete(kv.Key); err != nil {
				return err
			}
			deleted++
		}
		return nil
	})
	return deleted, err
}
