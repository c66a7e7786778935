package suite

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/tikvx/tikvx"
)

// singleKey returns one key. spreadKeys returns keys in several regions; see manyRegions.
func singleKey(prefix string) [][]byte { return [][]byte{[]byte(prefix + "k")} }

func spreadKeys(prefix string) [][]byte {
	var keys [][]byte
	for _, c := range "amnz" {
		keys = append(keys, fmt.Appendf(nil, "%c/%sk", c, prefix))
	}
	return keys
}

// commitModeCheck returns a check that writes keys and expects the given commit mode. The keys must become visible
// exactly at the reported commit_ts.
func commitModeCheck(
	keysOf func(prefix string) [][]byte, mode tikvx.CommitMode, options ...tikvx.TxnOption,
) func(ctx context.Context, db *tikvx.Client, prefix string) error {
	return func(ctx context.Context, db *tikvx.Client, prefix string) error {
		tx, err := db.Begin(ctx, options...)
		if err != nil {
			return err
		}
		keys := keysOf(prefix)
		for _, k := range keys {
			if err := tx.Put(k, []byte("v")); err != nil {
				return err
			}
		}
		commit, err := tx.Commit(ctx)
		if err != nil {
			return err
		}
		if commit.Mode != mode {
			return fmt.Errorf("committed in the mode %v instead of %v", commit.Mode, mode)
		}
		return expectVisibleFrom(ctx, db, keys, commit.TS)
	}
}

// expectVisibleFrom checks that the keys are visible at the timestamp committed, and not before.
func expectVisibleFrom(ctx context.Context, db *tikvx.Client, keys [][]byte, committed tikvx.Timestamp) error {
	for ts, want := range map[tikvx.Timestamp]int{committed - 1: 0, committed: len(keys)} {
		found, err := db.SnapshotAt(ts).BatchGet(ctx, keys)
		if err != nil {
			return err
		}
		if len(found) != want {
			return fmt.Errorf("%d of %d keys are visible at %d, committed at %d", len(found), len(keys), ts, committed)
		}
	}
	return nil
}

// repeatableReads checks that reads from one snapshot stay the same during concurrent commits. With one-phase and async
// commit the stores choose commit_ts, which must be above the timestamp of every earlier read.
func repeatableReads(ctx context.Context, db *tikvx.Client, prefix string) error {
	for _, keys := range [][][]byte{singleKey(prefix), spreadKeys(prefix)} {
		writing, stop := context.WithCancel(ctx)
		written := make(chan error, 1)
		go func() { written <- overwrite(writing, db, keys) }()
		err := readTwice(ctx, db, keys)
		stop()
		if err = errors.Join(err, <-written); err != nil {
			return err
		}
	}
	return nil
}

// overwrite repeatedly writes one new value to all keys, until ctx is cancelled.
func overwrite(ctx context.Context, db *tikvx.Client, keys [][]byte) error {
	for i := 0; ctx.Err() == nil; i++ {
		err := db.Update(context.WithoutCancel(ctx), func(_ context.Context, tx *tikvx.Txn) error {
			for _, k := range keys {
				if err := tx.Put(k, fmt.Append(nil, i)); err != nil {
					return err
				}
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// readTwice reads the keys twice from each of up to 200 snapshots, for at most 2 s. All values in a snapshot must be
// equal.
func readTwice(ctx context.Context, db *tikvx.Client, keys [][]byte) error {
	until := time.Now().Add(2 * time.Second)
	for n := 0; n == 0 || n < 200 && time.Now().Before(until); n++ {
		snap, err := db.Snapshot(ctx)
		if err != nil {
			return err
		}
		var first string
		for i := range 2 * len(keys) {
			value, err := snap.Get(ctx, keys[i%len(keys)])
			if err != nil && !errors.Is(err, tikvx.ErrNotFound) {
				return err
			}
			if i == 0 {
				first = string(value)
			}
			if string(value) != first {
				return fmt.Errorf("%q and %q were read in one snapshot", value, first)
			}
		}
	}
	return nil
}
