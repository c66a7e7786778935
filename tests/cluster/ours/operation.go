package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/tests/support/workload/measure"
)

func load(ctx context.Context, db *tikvx.Client, keys measure.Loaded) error {
	for first := 0; first < measure.Keys; first += 500 {
		err := db.Update(ctx, func(_ context.Context, tx *tikvx.Txn) error {
			for i := first; i < first+500; i++ {
				if err := tx.Put(keys[i], measure.Value()); err != nil {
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

// loadSpread writes the keys of several regions, unless they exist.
func loadSpread(ctx context.Context, db *tikvx.Client, keys measure.Loaded) error {
	if _, err := db.Get(ctx, keys[len(keys)-1]); !errors.Is(err, tikvx.ErrNotFound) {
		return err
	}
	if _, err := db.Admin().SplitRegions(ctx, keys.Bounds()); err != nil {
		return err
	}
	return load(ctx, db, keys)
}

func prepare(ctx context.Context, db *tikvx.Client, name string, plan []byte) (measure.Operation, error) {
	ts, err := db.Timestamp(ctx)
	if err != nil {
		return nil, err
	}
	name, spread := strings.CutSuffix(name, measure.SpreadSuffix)
	keys := measure.LoadedKeys()
	if spread {
		keys = measure.SpreadKeys()
		if err := loadSpread(ctx, db, keys); err != nil {
			return nil, err
		}
	}
	update := func(ctx context.Context, fn txnFunc) error { return db.Update(ctx, fn) }
	switch name {
	case "snapshot-get":
		return func(ctx context.Context, random *rand.Rand, _ int) error {
			_, err := db.SnapshotAt(ts).Get(ctx, keys.One(random))
			return err
		}, nil
	case "txn-get":
		return txnGetOperation(db, keys), nil
	case "view":
		return viewOperation(db, keys), nil
	case "newest-get":
		return newestGetOperation(db, keys), nil
	case "update":
		return updateOperation(update, measure.OwnPair), nil
	case "update-existing":
		return updateOperation(update, keys.Pairs()), nil
	case "update-pessimistic":
		return lockPairOperation(db, keys.Pairs()), nil
	case "batch":
		return updateOperation(db.Batch, keys.Pairs()), nil
	case "batch-zipf":
		return updateOperation(db.Batch, keys.ZipfPairs()), nil
	case "update-zipf":
		return updateOperation(update, keys.ZipfPairs()), nil
	case "batch-counter":
		return counterOperation(db), nil
	case "txn-put":
		return putOperation(db, measure.Value(), tikvx.TwoPhaseOnly()), nil
	case "txn-put-fast":
		return putOperation(db, measure.Value()), nil
	case "serializable":
		return readAndPutOperation(db, keys, tikvx.Serializable()), nil
	case "read-4-put":
		return readAndPutOperation(db, keys, tikvx.TwoPhaseOnly()), nil
	case "lock":
		return lockOperation(db), nil
	case "batchget-100":
		return func(ctx context.Context, random *rand.Rand, _ int) error {
			_, err := db.SnapshotAt(ts).BatchGet(ctx, keys.Batch(random))
			return err
		}, nil
	case "coprocess-100":
		return coprocessOperation(db, ts, plan), nil
	case "scan-10000":
		return scanOperation(db, ts), nil
	case "table-update", "keys-update", "table-page", "keys-page":
		p := newPeople(db)
		return p.operations()[name], p.load(ctx)
	}
	return nil, fmt.Errorf("unknown operation %q", name)
}

// scanOperation returns an operation that reads all loaded keys.
func scanOperation(db *tikvx.Client, ts tikvx.Timestamp) measure.Operation {
	return func(ctx context.Context, _ *rand.Rand, _ int) error {
		rows := 0
		for _, err := range db.SnapshotAt(ts).Scan(ctx, tikvx.Range(measure.Key(0), measure.Key(measure.Keys))) {
			if err != nil {
				return err
			}
			rows++
		}
		if rows != measure.Keys {
			return fmt.Errorf("%d rows", rows)
		}
		return nil
	}
}

// newestGetOperation returns an operation that reads the newest value of one key.
func newestGetOperation(db *tikvx.Client, keys measure.Loaded) measure.Operation {
	return func(ctx context.Context, random *rand.Rand, _ int) error {
		_, err := db.Get(ctx, keys.One(random))
		return err
	}
}

// txnGetOperation returns an operation that reads one key in a transaction.
func txnGetOperation(db *tikvx.Client, keys measure.Loaded) measure.Operation {
	return func(ctx context.Context, random *rand.Rand, _ int) error {
		tx, err := db.Begin(ctx)
		if err != nil {
			return err
		}
		_, err = tx.Get(ctx, keys.One(random))
		return err
	}
}

// viewOperation returns an operation that reads one key in a read-only transaction.
func viewOperation(db *tikvx.Client, keys measure.Loaded) measure.Operation {
	return func(ctx context.Context, random *rand.Rand, _ int) error {
		return db.View(ctx, func(ctx context.Context, s *tikvx.Snapshot) error {
			_, err := s.Get(ctx, keys.One(random))
			return err
		})
	}
}

type txnFunc = func(context.Context, *tikvx.Txn) error

// counterOperation returns an operation that increments one counter.
func counterOperation(db *tikvx.Client) measure.Operation {
	key := measure.HotKey()
	return func(ctx context.Context, _ *rand.Rand, _ int) error {
		return db.Batch(ctx, func(ctx context.Context, tx *tikvx.Txn) error {
			value, err := tx.Get(ctx, key)
			if err != nil && !errors.Is(err, tikvx.ErrNotFound) {
				return err
			}
			return tx.Put(key, measure.Incremented(value))
		})
	}
}

// updateOperation returns an operation that reads and writes two keys per transaction.
func updateOperation(run func(context.Context, txnFunc) error, pairs measure.PairSource) measure.Operation {
	value := measure.Value()
	return func(ctx context.Context, random *rand.Rand, worker int) error {
		pair := pairs(random, worker)
		return run(ctx, func(ctx context.Context, tx *tikvx.Txn) error {
			for _, key := range pair {
				if _, err := tx.Get(ctx, key); err != nil && !errors.Is(err, tikvx.ErrNotFound) {
					return err
				}
				if err := tx.Put(key, value); err != nil {
					return err
				}
			}
			return nil
		})
	}
}

// lockPairOperation returns an operation that locks and writes two keys, one after the other, per transaction.
func lockPairOperation(db *tikvx.Client, pairs measure.PairSource) measure.Operation {
	value := measure.Value()
	return func(ctx context.Context, random *rand.Rand, worker int) error {
		pair := pairs(random, worker)
		return db.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) error {
			for _, key := range pair {
				if _, err := tx.Lock(ctx, [][]byte{key}); err != nil {
					return err
				}
				if err := tx.Put(key, value); err != nil {
					return err
				}
			}
			return nil
		}, tikvx.Pessimistic())
	}
}

// lockOperation returns an operation that locks and writes one key per transaction.
func lockOperation(db *tikvx.Client) measure.Operation {
	value := measure.Value()
	return func(ctx context.Context, random *rand.Rand, worker int) error {
		tx, err := db.Begin(ctx, tikvx.Pessimistic())
		if err != nil {
			return err
		}
		key := measure.OwnKey(random, worker)
		if _, err := tx.Lock(ctx, [][]byte{key}); err != nil {
			return err
		}
		return write(ctx, tx, key, value)
	}
}

// putOperation returns an operation that writes one key per transaction.
func putOperation(db *tikvx.Client, value []byte, options ...tikvx.TxnOption) measure.Operation {
	return func(ctx context.Context, random *rand.Rand, worker int) error {
		tx, err := db.Begin(ctx, options...)
		if err != nil {
			return err
		}
		return write(ctx, tx, measure.OwnKey(random, worker), value)
	}
}

// writeLarge commits a pipelined transaction with the default buffer.
func writeLarge(ctx context.Context, db *tikvx.Client, name string, keys int) error {
	tx, err := db.Begin(ctx, tikvx.Pipelined())
	if err != nil {
		return err
	}
	for i := range keys {
		if err := tx.Put(measure.LargeKey(name, i), measure.Value()); err != nil {
			return err
		}
	}
	_, err = tx.Commit(ctx)
	return err
}

func write(ctx context.Context, tx *tikvx.Txn, key, value []byte) error {
	if err := tx.Put(key, value); err != nil {
		return err
	}
	_, err := tx.Commit(ctx)
	return err
}
