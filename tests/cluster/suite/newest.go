package suite

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"github.com/tikvx/tikvx"
)

// sharedLock checks that two transactions can hold a shared lock on one key, and that an exclusive lock is granted only
// after both have committed.
func sharedLock(ctx context.Context, db *tikvx.Client, prefix string) error {
	parent := []byte(prefix + "parent")
	if err := put(ctx, db, string(parent), "there"); err != nil {
		return err
	}
	var holders []*tikvx.Txn
	for i := range 2 {
		tx, err := db.Begin(ctx, tikvx.Pessimistic())
		if err != nil {
			return err
		}
		defer tx.Rollback(ctx) //nolint:errcheck // the locks expire
		if err := tx.Put(fmt.Appendf(nil, "%schild/%d", prefix, i), []byte("v")); err != nil {
			return err
		}
		if _, err := tx.GetForUpdate(ctx, parent, tikvx.Shared(), tikvx.NoWait()); err != nil {
			return err
		}
		holders = append(holders, tx)
	}
	alone, err := db.Begin(ctx, tikvx.Pessimistic())
	if err != nil {
		return err
	}
	defer alone.Rollback(ctx) //nolint:errcheck // the locks expire
	for _, tx := range holders {
		_, err := alone.GetForUpdate(ctx, parent, tikvx.NoWait())
		if err := errors.Join(expectError(err, tikvx.ErrLocked), commit(ctx, tx)); err != nil {
			return err
		}
	}
	_, err = alone.GetForUpdate(ctx, parent)
	return err
}

// upgradedIncrements checks that transactions which share a counter as their first lock, and then write it, lose no
// increment. Stores before 9.0 must reject the first lock.
func upgradedIncrements(ctx context.Context, db *tikvx.Client, prefix string) error {
	const callers = 6
	counter := []byte(prefix + "counter")
	if err := put(ctx, db, string(counter), "+"); err != nil {
		return err
	}
	errs := make(chan error, callers)
	for range callers {
		go func() {
			errs <- db.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) error {
				value, err := tx.GetForUpdate(ctx, counter, tikvx.Shared())
				if err != nil {
					return err
				}
				return tx.Put(counter, append(value, '+'))
			}, tikvx.Pessimistic())
		}()
	}
	want := "+"
	for range callers {
		switch err := <-errs; {
		case err == nil:
			want += "+"
		case !errors.Is(err, tikvx.ErrUnsupported):
			return err
		}
	}
	value, err := db.Get(ctx, counter)
	if err == nil && string(value) != want {
		return fmt.Errorf("the counter is %q, not %q", value, want)
	}
	return err
}

// checkLockWaitIsListed checks that Admin.LockWaits reports a transaction that waits for a lock.
func checkLockWaitIsListed(ctx context.Context, db *tikvx.Client, prefix string) error {
	key := []byte(prefix + "k")
	holder, err := db.Begin(ctx, tikvx.Pessimistic())
	if err != nil {
		return err
	}
	defer holder.Rollback(ctx) //nolint:errcheck // the locks expire
	if _, err := holder.Lock(ctx, [][]byte{key}); err != nil {
		return err
	}
	waiter, err := db.Begin(ctx, tikvx.Pessimistic())
	if err != nil {
		return err
	}
	defer waiter.Rollback(ctx) //nolint:errcheck // the locks expire
	locked := make(chan error, 1)
	go func() {
		_, err := waiter.Lock(ctx, [][]byte{key})
		locked <- err
	}()
	for listed := false; !listed && err == nil; {
		var waits []tikvx.Wait
		waits, err = db.Admin().LockWaits(ctx)
		listed = slices.ContainsFunc(waits, func(w tikvx.Wait) bool {
			return string(w.Key) == string(key) && w.Waiter == waiter.StartTS() && w.Holder == holder.StartTS()
		})
	}
	return errors.Join(err, holder.Rollback(ctx), <-locked)
}

// statements increments two counters together in concurrent statements with fair locking. Each statement locks the keys
// one at a time, in the same order.
func statements(ctx context.Context, db *tikvx.Client, prefix string) error {
	const workers, each = 8, 10
	keys := [][]byte{[]byte("a/" + prefix), []byte("z/" + prefix)}
	err := runConcurrently(workers, func(int) error {
		for range each {
			err := db.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) error {
				return tx.Statement(ctx, func(ctx context.Context) error { return incrementBoth(ctx, tx, keys) })
			}, tikvx.Pessimistic())
			if err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	snap, err := db.Snapshot(ctx)
	for _, k := range keys {
		err = errors.Join(err, expectValue(ctx, snap, string(k), strconv.Itoa(workers*each)))
	}
	return err
}

// incrementBoth locks two counters, checks that they are equal, and increments both.
func incrementBoth(ctx context.Context, tx *tikvx.Txn, keys [][]byte) error {
	var counts [2]int
	for i, k := range keys {
		value, err := tx.GetForUpdate(ctx, k)
		if errors.Is(err, tikvx.ErrNotFound) {
			value, err = []byte("0"), nil
		}
		if err == nil {
			counts[i], err = strconv.Atoi(string(value))
		}
		if err != nil {
			return err
		}
	}
	if counts[0] != counts[1] {
		return fmt.Errorf("counts of %d and %d were locked together", counts[0], counts[1])
	}
	next := strconv.AppendInt(nil, int64(counts[0]+1), 10)
	return errors.Join(tx.Put(keys[0], next), tx.Put(keys[1], next))
}

// pipelined commits a pipelined transaction that spans many regions and is much larger than its buffer.
func pipelined(ctx context.Context, db *tikvx.Client, prefix string) error {
	const n = 5000
	tx, err := db.Begin(ctx, tikvx.Pipelined(), tikvx.BufferSize(32<<10))
	if err != nil {
		return err
	}
	defer tx.Rollback(ctx) //nolint:errcheck // the locks expire
	keys := make([][]byte, n)
	for i := range keys {
		keys[i] = fmt.Appendf(nil, "%c/%s%05d", 'a'+i%26, prefix, i)
		if err := tx.Put(keys[i], keys[i]); err != nil {
			return err
		}
	}
	value, err := tx.Get(ctx, keys[0])
	if err != nil {
		return err
	}
	if string(value) != string(keys[0]) {
		return fmt.Errorf("read %q instead of its own write", value)
	}
	commit, err := tx.Commit(ctx)
	if err != nil {
		return err
	}
	return expectVisibleFrom(ctx, db, keys, commit.TS)
}
