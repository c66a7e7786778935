package planted

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
)

// callers starts n tasks that each make five calls with a deadline, as in the manual's first test.
func callers(w *simtest.World, name string, n int, call func(ctx context.Context, task, round int)) {
	for task := range n {
		w.Go(fmt.Sprint(name, "-", task), func(ctx context.Context) error {
			for round := range 5 {
				ctx, cancel := context.WithTimeout(ctx, time.Second)
				call(ctx, task, round)
				cancel()
			}
			return nil
		})
	}
}

// persist repeats f, with a deadline for each attempt, until it succeeds or ctx ends.
func persist(ctx context.Context, f func(context.Context) error) error {
	for {
		attempt, cancel := context.WithTimeout(ctx, time.Second)
		err := f(attempt)
		cancel()
		if err == nil || ctx.Err() != nil {
			return err
		}
		time.Sleep(50 * time.Millisecond)
	}
}

func key(parts ...any) []byte { return fmt.Append(nil, parts...) }

func number(v []byte) int { n, _ := strconv.Atoi(string(v)); return n }

func read(ctx context.Context, tx *tikvx.Txn, k []byte) (int, error) {
	v, err := tx.Get(ctx, k)
	if errors.Is(err, tikvx.ErrNotFound) {
		return 0, nil
	}
	return number(v), err
}

func add(ctx context.Context, tx *tikvx.Txn, k []byte, delta int) error {
	n, err := read(ctx, tx, k)
	if err != nil {
		return err
	}
	return tx.Put(k, key(n+delta))
}

func put(ctx context.Context, db *tikvx.Client, k, v []byte) error {
	return db.Update(ctx, func(_ context.Context, tx *tikvx.Txn) error { return tx.Put(k, v) })
}

func move(ctx context.Context, db *tikvx.Client, from, to []byte) error {
	return db.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) error {
		if err := add(ctx, tx, from, -1); err != nil {
			return err
		}
		return add(ctx, tx, to, 1)
	})
}

// fill stores n numbered keys with one value.
func fill(w *simtest.World, db *tikvx.Client, prefix string, n, value int) {
	for i := range n {
		w.NoErr(put(w.Context(), db, key(prefix, i), key(value)))
	}
}

// stored returns the pairs with a prefix.
func stored(w *simtest.World, db *tikvx.Client, prefix string) map[string]string {
	s, err := db.Snapshot(w.Context())
	w.NoErr(err)
	pairs := map[string]string{}
	for kv, err := range s.Scan(w.Context(), tikvx.Prefix(key(prefix))) {
		w.NoErr(err)
		pairs[string(kv.Key)] = string(kv.Value)
	}
	return pairs
}
