package main

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	tikverr "github.com/tikv/client-go/v2/error"
	"github.com/tikv/client-go/v2/kv"
	"github.com/tikv/client-go/v2/tikv"
	"github.com/tikv/client-go/v2/txnkv/transaction"
	"golang.org/x/sync/errgroup"
)

var lockChecks = []check[*tikv.KVStore]{
	{"a counter under locks", checkCounter},
	{"a lock that is waited for", checkLockWait},
	{"a lock that is not waited for", checkLockTimeout},
	{"a deadlock", checkDeadlock},
	{"a lock that is not needed any more", checkRollbackUnlocks},
}

// beginPessimistic begins a pessimistic transaction.
func beginPessimistic(s *tikv.KVStore) (*transaction.KVTxn, error) {
	tx, err := s.Begin()
	if err == nil {
		tx.SetPessimistic(true)
	}
	return tx, err
}

// lock locks key. After a write conflict it retries with a newer for_update_ts.
func lock(ctx context.Context, s *tikv.KVStore, tx *transaction.KVTxn, wait int64, key string) (*kv.LockCtx, error) {
	for {
		ts, err := s.CurrentTimestamp("global")
		if err != nil {
			return nil, err
		}
		lockCtx := kv.NewLockCtx(ts, wait, time.Now())
		lockCtx.InitReturnValues(1)
		err = tx.LockKeys(ctx, lockCtx, []byte(key))
		if err == nil || !tikverr.IsErrWriteConflict(err) {
			return lockCtx, err
		}
	}
}

// checkCounter increments a locked counter from four workers and checks that no increment is lost.
func checkCounter(ctx context.Context, s *tikv.KVStore) error {
	const key = "k/counter"
	var workers errgroup.Group
	for range 4 {
		workers.Go(func() error {
			for range 8 {
				tx, err := beginPessimistic(s)
				if err != nil {
					return err
				}
				lockCtx, err := lock(ctx, s, tx, kv.LockAlwaysWait, key)
				if err != nil {
					return err
				}
				n := 0
				if v := lockCtx.Values[key]; v.Exists {
					if n, err = strconv.Atoi(string(v.Value)); err != nil {
						return err
					}
				}
				if err := tx.Set([]byte(key), strconv.AppendInt(nil, int64(n+1), 10)); err != nil {
					return err
				}
				if err := tx.Commit(ctx); err != nil {
					return err
				}
			}
			return nil
		})
	}
	if err := workers.Wait(); err != nil {
		return err
	}
	ts, err := s.CurrentTimestamp("global")
	if err != nil {
		return err
	}
	v, err := s.GetSnapshot(ts).Get(ctx, []byte(key))
	if err != nil || string(v) != "32" {
		return fmt.Errorf("the counter is %q, %w", v, err)
	}
	return nil
}

// checkLockWait checks that a waiter gets the lock when it is released and sees the value committed meanwhile, with and
// without fair locking.
func checkLockWait(ctx context.Context, s *tikv.KVStore) error {
	for _, fair := range []bool{false, true} {
		holder, err := beginPessimistic(s)
		if err != nil {
			return err
		}
		if _, err := lock(ctx, s, holder, kv.LockNoWait, "k/waited"); err != nil {
			return err
		}
		waiter, err := beginPessimistic(s)
		if err != nil {
			return err
		}
		if fair {
			waiter.StartAggressiveLocking()
		}
		var waiting errgroup.Group
		waiting.Go(func() error {
			lockCtx, err := lock(ctx, s, waiter, kv.LockAlwaysWait, "k/waited")
			if err == nil && string(lockCtx.Values["k/waited"].Value) != strconv.FormatBool(fair) {
				err = fmt.Errorf("the value is %q", lockCtx.Values["k/waited"].Value)
			}
			return err
		})
		if err := holder.Set([]byte("k/waited"), strconv.AppendBool(nil, fair)); err != nil {
			return err
		}
		if err := holder.Commit(ctx); err != nil {
			return err
		}
		if err := waiting.Wait(); err != nil {
			return err
		}
		if fair {
			waiter.DoneAggressiveLocking(ctx)
		}
		if err := waiter.Rollback(); err != nil {
			return err
		}
	}
	return nil
}

// checkLockTimeout checks the errors of a no-wait lock request and of a lock wait timeout.
func checkLockTimeout(ctx context.Context, s *tikv.KVStore) error {
	holder, err := beginPessimistic(s)
	if err != nil {
		return err
	}
	if _, err := lock(ctx, s, holder, kv.LockNoWait, "k/held"); err != nil {
		return err
	}
	for _, c := range []struct {
		wait int64
		want error
	}{{kv.LockNoWait, tikverr.ErrLockAcquireFailAndNoWaitSet}, {50, tikverr.ErrLockWaitTimeout}} {
		other, err := beginPessimistic(s)
		if err != nil {
			return err
		}
		if _, err := lock(ctx, s, other, c.wait, "k/held"); !errors.Is(err, c.want) {
			return fmt.Errorf("%w instead of %w", err, c.want)
		}
		if err := other.Rollback(); err != nil {
			return err
		}
	}
	return holder.Rollback()
}

// checkDeadlock makes two transactions wait for each other. Exactly one must get a deadlock error, and the other must
// get its lock.
func checkDeadlock(ctx context.Context, s *tikv.KVStore) error {
	var txns [2]*transaction.KVTxn
	keys := [2]string{"k/left", "k/right"}
	for i := range txns {
		tx, err := beginPessimistic(s)
		if err != nil {
			return err
		}
		if _, err := lock(ctx, s, tx, kv.LockNoWait, keys[i]); err != nil {
			return err
		}
		txns[i] = tx
	}
	var both errgroup.Group
	var met [2]bool
	for i, tx := range txns {
		both.Go(func() error {
			_, err := lock(ctx, s, tx, kv.LockAlwaysWait, keys[1-i])
			var dead *tikverr.ErrDeadlock
			if errors.As(err, &dead) {
				met[i], err = true, nil
			}
			return errors.Join(err, tx.Rollback())
		})
	}
	if err := both.Wait(); err != nil {
		return err
	}
	if met[0] == met[1] {
		return fmt.Errorf("deadlocks met: %v", met)
	}
	return nil
}

// checkRollbackUnlocks checks that the next transaction can lock a key after a rollback.
func checkRollbackUnlocks(ctx context.Context, s *tikv.KVStore) error {
	for range 3 {
		tx, err := beginPessimistic(s)
		if err != nil {
			return err
		}
		if _, err := lock(ctx, s, tx, kv.LockAlwaysWait, "k/released"); err != nil {
			return err
		}
		if err := tx.Rollback(); err != nil {
			return err
		}
	}
	return nil
}
