package embed_test

import (
	"context"
	"errors"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app"
)

// increase adds to the number under a key, in a transaction that reads it with get.
func increase(tx *app.Txn, key string, n int, get func() ([]byte, error)) error {
	value, err := get()
	if err != nil && !errors.Is(err, app.ErrNotFound) {
		return err
	}
	old, _ := strconv.Atoi(string(value)) // an absent key counts as 0
	return tx.Put([]byte(key), []byte(strconv.Itoa(old+n)))
}

func read(ctx context.Context, tx *app.Txn, key string) func() ([]byte, error) {
	return func() ([]byte, error) { return tx.Get(ctx, []byte(key)) }
}

func forUpdate(ctx context.Context, tx *app.Txn, key string) func() ([]byte, error) {
	return func() ([]byte, error) { return tx.GetForUpdate(ctx, []byte(key)) }
}

func lock(ctx context.Context, tx *app.Txn, key string) error {
	_, err := tx.Lock(ctx, [][]byte{[]byte(key)})
	return err
}

// contention is a way in which clients change the same numbers.
type contention struct {
	change func(ctx context.Context, tx *app.Txn, own string) error
	// again: some transactions have to run more than once.
	again bool
}

func contentions() map[string]contention {
	return map[string]contention{
		"lock the newest version": {change: func(ctx context.Context, tx *app.Txn, _ string) error {
			return increase(tx, "a", 1, forUpdate(ctx, tx, "a"))
		}},
		"write what was read, then lock": {again: true, change: func(ctx context.Context, tx *app.Txn, _ string) error {
			if err := increase(tx, "a", 4, read(ctx, tx, "a")); err != nil {
				return err
			}
			return increase(tx, "a", -3, forUpdate(ctx, tx, "a"))
		}},
		"lock the pairs that a scan has read": {change: increaseInScan},
		"lock one key, change another": {change: func(ctx context.Context, tx *app.Txn, _ string) error {
			return errors.Join(lock(ctx, tx, "a"), increase(tx, "z", 1, read(ctx, tx, "z")))
		}},
		// The lock record that each commit leaves on "a" is a conflict for a lock without values.
		"read, lock another key, change a third":             {again: true, change: readLockChange()},
		"read, lock another key with values, change a third": {change: readLockChange(app.ReturnValues())},
	}
}

func readLockChange(opts ...app.LockOption) func(context.Context, *app.Txn, string) error {
	return func(ctx context.Context, tx *app.Txn, own string) error {
		if _, err := tx.Get(ctx, []byte("settings")); !errors.Is(err, app.ErrNotFound) {
			return err
		}
		_, err := tx.Lock(ctx, [][]byte{[]byte("a")}, opts...)
		return errors.Join(err, increase(tx, own, 1, read(ctx, tx, own)))
	}
}

// increaseInScan locks "a" at the key before it, when its page has been read.
func increaseInScan(ctx context.Context, tx *app.Txn, _ string) error {
	for kv, err := range tx.Scan(ctx, app.Range(nil, []byte("b"))) {
		if err != nil {
			return err
		}
		if string(kv.Key) != "a" {
			_, err = tx.GetForUpdate(ctx, []byte("a"))
		} else {
			err = increase(tx, "a", 1, func() ([]byte, error) { return kv.Value, nil })
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// TestContention: clients change the same numbers at once, in pessimistic transactions that lock in various ways. Every
// change counts, and where one lock protects all that is read later, no transaction runs twice.
func TestContention(t *testing.T) {
	for name, c := range contentions() {
		t.Run(name, func(t *testing.T) {
			w, err := sim.New(sim.Config{Splits: [][]byte{[]byte("m")}})
			require.NoError(t, err)
			defer w.Close()
			const clients, changes = 12, 5
			left, runs := clients, 0
			first, _, err := embed.Tasks(w, "first", 0)
			require.NoError(t, err)
			var failure error
			w.Go("first", func(*sim.Task) {
				ctx, cancel := embed.Context(w, time.Minute)
				defer cancel()
				for _, k := range []string{"0", "a", "z"} {
					failure = errors.Join(failure, write(ctx, first, k, "0"))
				}
			})
			for i := range clients {
				own := strconv.Itoa(i)
				db, _, err := embed.Tasks(w, own, uint64(i))
				require.NoError(t, err)
				w.Go(own, func(task *sim.Task) {
					defer func() { left-- }()
					task.Sleep(time.Second)
					ctx, cancel := embed.Context(w, time.Minute)
					defer cancel()
					for range changes {
						failure = errors.Join(failure, db.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
							runs++
							return c.change(ctx, tx, own)
						}, app.Pessimistic()))
					}
				})
			}
			require.True(t, w.Run(w.Now().Add(time.Hour), func() bool { return left == 0 }))
			w.Run(w.Now().Add(time.Second), func() bool { return false }) // commits end in the background
			require.NoError(t, failure)
			require.Equal(t, clients*changes, sum(t, w, clients))
			if !c.again {
				require.Equal(t, clients*changes, runs, "runs")
			}
		})
	}
}

// sum adds up the newest numbers.
func sum(t *testing.T, w *sim.World, clients int) int {
	all := 0
	for i := range clients + 2 {
		key := strconv.Itoa(i)
		if i >= clients {
			key = []string{"a", "z"}[i-clients]
		}
		if versions := w.Versions([]byte(key)); len(versions) > 0 {
			n, err := strconv.Atoi(string(versions[0].Value))
			require.NoError(t, err)
			all += n
		}
	}
	return all
}
