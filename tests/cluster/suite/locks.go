package suite

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tikvx/tikvx"
)

// lockContention tries to lock a key that another transaction holds: with NoWait, with a lock wait timeout, and after
// the holder has committed.
func lockContention(ctx context.Context, db *tikvx.Client, prefix string) error {
	key := []byte(prefix + "k")
	holder, err := db.Begin(ctx, tikvx.Pessimistic())
	if err != nil {
		return err
	}
	defer holder.Rollback(ctx) //nolint:errcheck // the locks expire
	if _, err := holder.Lock(ctx, [][]byte{key}); err != nil {
		return err
	}
	other, err := db.Begin(ctx, tikvx.Pessimistic())
	if err != nil {
		return err
	}
	defer other.Rollback(ctx) //nolint:errcheck // the locks expire
	_, err = other.GetForUpdate(ctx, key, tikvx.NoWait())
	if err := expectError(err, tikvx.ErrLocked); err != nil {
		return err
	}
	_, err = other.GetForUpdate(ctx, key, tikvx.WaitUpTo(50*time.Millisecond))
	if err := expectError(err, tikvx.ErrLockTimeout); err != nil {
		return err
	}
	if err := errors.Join(holder.Put(key, []byte("held")), commit(ctx, holder)); err != nil {
		return err
	}
	value, err := other.GetForUpdate(ctx, key, tikvx.NoWait())
	if err == nil && string(value) != "held" {
		err = fmt.Errorf("read %q", value)
	}
	return err
}

func commit(ctx context.Context, tx *tikvx.Txn) error {
	_, err := tx.Commit(ctx)
	return err
}

// lockedIncrements increments a counter from concurrent pessimistic transactions and checks that no increment is lost.
func lockedIncrements(ctx context.Context, db *tikvx.Client, prefix string) error {
	const workers, each = 8, 10
	key := []byte(prefix + "n")
	err := runConcurrently(workers, func(int) error {
		for range each {
			err := db.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) error {
				v, err := tx.GetForUpdate(ctx, key)
				if err != nil && !errors.Is(err, tikvx.ErrNotFound) {
					return err
				}
				return tx.Put(key, append(bytes.Clone(v), '+'))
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
	if err != nil {
		return err
	}
	v, err := snap.Get(ctx, key)
	if err == nil && len(v) != workers*each {
		err = fmt.Errorf("%d increments counted of %d", len(v), workers*each)
	}
	return err
}

// runConcurrently calls run from n goroutines and joins their errors.
func runConcurrently(n int, run func(i int) error) error {
	errs := make([]error, n)
	var running sync.WaitGroup
	for i := range n {
		running.Go(func() { errs[i] = run(i) })
	}
	running.Wait()
	return errors.Join(errs...)
}

// writeSkew checks that Lock prevents write skew in optimistic and pessimistic transactions. Two transactions each turn
// their own key off if the other's key is on. Exactly one key must stay on.
func writeSkew(ctx context.Context, db *tikvx.Client, prefix string) error {
	for name, options := range map[string][]tikvx.TxnOption{"optimistic": nil, "pessimistic": {tikvx.Pessimistic()}} {
		for round := range 10 {
			own := fmt.Sprintf("%s%s%d", prefix, name, round)
			people := [][]byte{[]byte("a/" + own), []byte("z/" + own)}
			err := db.Update(ctx, func(_ context.Context, tx *tikvx.Txn) error {
				return errors.Join(tx.Put(people[0], []byte("on")), tx.Put(people[1], []byte("on")))
			})
			if err != nil {
				return err
			}
			var left atomic.Int32
			err = runConcurrently(2, func(i int) error {
				return db.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) error {
					locked, err := tx.Lock(ctx, people, tikvx.ReturnValues())
					if err != nil {
						return err
					}
					if other, _ := locked.Pairs.Get(people[1-i]); string(other) != "on" {
						return nil
					}
					left.Add(1)
					return tx.Put(people[i], []byte("off"))
				}, options...)
			})
			if err != nil {
				return err
			}
			if err := expectOneOnDuty(ctx, db, people); err != nil {
				return fmt.Errorf("%s: %w", name, err)
			}
		}
	}
	return nil
}

func expectOneOnDuty(ctx context.Context, db *tikvx.Client, people [][]byte) error {
	snap, err := db.Snapshot(ctx)
	if err != nil {
		return err
	}
	found, err := snap.BatchGet(ctx, people)
	if err != nil {
		return err
	}
	on := 0
	for _, kv := range found {
		if string(kv.Value) == "on" {
			on++
		}
	}
	if on != 1 {
		return fmt.Errorf("%d of 2 people are on duty", on)
	}
	return nil
}

// deadlock makes two transactions lock two keys in opposite orders. Exactly one must fail with ErrDeadlock.
func deadlock(ctx context.Context, db *tikvx.Client, prefix string) error {
	keys := [][]byte{[]byte("a/" + prefix), []byte("z/" + prefix)}
	var both sync.WaitGroup
	both.Add(2)
	var ended atomic.Int32
	err := runConcurrently(2, func(i int) error {
		tx, err := db.Begin(ctx, tikvx.Pessimistic())
		if err != nil {
			both.Done()
			return err
		}
		defer tx.Rollback(ctx) //nolint:errcheck // the locks expire
		_, err = tx.Lock(ctx, keys[i:i+1])
		both.Done()
		if err != nil {
			return err
		}
		both.Wait()
		_, err = tx.Lock(ctx, keys[1-i:2-i])
		var failure *tikvx.Error
		if errors.As(err, &failure) && errors.Is(err, tikvx.ErrDeadlock) {
			ended.Add(1)
			if len(failure.WaitChain) == 0 {
				return fmt.Errorf("no wait chain: %w", err)
			}
			return nil
		}
		return err
	})
	if n := ended.Load(); err == nil && n != 1 {
		err = fmt.Errorf("%d of 2 transactions ended with a deadlock", n)
	}
	return err
}

// lockChangedKey locks a key that was written after start_ts. GetForUpdate must return the newest version, and the
// commit must succeed.
func lockChangedKey(ctx context.Context, db *tikvx.Client, prefix string) error {
	key, read := []byte(prefix+"k"), []byte(prefix+"read")
	if err := errors.Join(put(ctx, db, string(key), "old"), put(ctx, db, string(read), "r")); err != nil {
		return err
	}
	for _, reads := range []bool{false, true} {
		tx, err := db.Begin(ctx, tikvx.Pessimistic())
		if err != nil {
			return err
		}
		defer tx.Rollback(ctx) //nolint:errcheck // the locks expire
		if reads {
			if _, err := tx.Get(ctx, read); err != nil {
				return err
			}
		}
		if err := put(ctx, db, string(key), "new"); err != nil {
			return err
		}
		value, err := tx.GetForUpdate(ctx, key)
		if err != nil {
			return err
		}
		if string(value) != "new" {
			return fmt.Errorf("locked %q", value)
		}
		if err := errors.Join(tx.Put(key, []byte("old")), commit(ctx, tx)); err != nil {
			return err
		}
	}
	return nil
}
