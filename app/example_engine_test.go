package app_test

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// Advance before each statement gives READ COMMITTED: the second statement sees a commit that followed the first.
func ExampleTxn_Advance() {
	ctx, db := context.Background(), openSimulated()
	defer db.Close(ctx)

	err := db.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) error {
		for range 2 {
			if _, err := tx.Advance(ctx); err != nil {
				return err
			}
			found, err := tx.Exists(ctx, []byte("row/1"))
			if err != nil {
				return err
			}
			fmt.Println("exists:", found)
			putValue(ctx, db, "row/1", "new")
		}
		return nil
	}, tikvx.Pessimistic(), tikvx.CacheTxnReads())
	fmt.Println(err)
	// Output:
	// exists: false
	// exists: true
	// <nil>
}

// runStatement runs an SQL statement that changes rows. It repeats the statement if a row has changed meanwhile.
func runStatement(ctx context.Context, db *tikvx.Client, tx *tikvx.Txn, execute func(*tikvx.Snapshot) error) error {
	start := tx.Savepoint()
	for {
		snap, err := db.Snapshot(ctx)
		if err == nil {
			err = execute(snap) // reads snap and start.Before(), and writes to tx
		}
		if err == nil {
			err = lockWrites(ctx, tx, start, snap.TS())
		}
		if err == nil {
			return start.Release()
		}
		var e *tikvx.Error
		if undoErr := start.Rollback(); undoErr != nil || !errors.As(err, &e) || e.Code != tikvx.ErrConflict || !e.CallOnly {
			return errors.Join(err, undoErr)
		}
		_, _ = tx.GetForUpdate(ctx, e.Key) // the next attempt cannot be overtaken on this key, and reports any failure
	}
}

// lockWrites locks the keys that were written since a savepoint, unless another transaction has written them after ts.
func lockWrites(ctx context.Context, tx *tikvx.Txn, since tikvx.Savepoint, ts tikvx.Timestamp) error {
	var keys [][]byte
	for w, err := range since.Writes() {
		if err != nil {
			return err
		}
		keys = append(keys, w.Key)
	}
	_, err := tx.Lock(ctx, keys, app.LockAt(ts))
	return err
}

// An SQL engine updates a row. Another transaction changes the row during the first attempt.
func ExampleTxn_Lock_sqlStatement() {
	ctx, db := context.Background(), openSimulated()
	defer db.Close(ctx)
	putValue(ctx, db, "row/1", "a")

	tx, err := db.Begin(ctx, tikvx.Pessimistic(), app.Assertions(ports.AssertionsFast))
	if err != nil {
		fmt.Println(err)
		return
	}
	defer tx.Rollback(ctx)
	row, index := []byte("row/1"), []byte("index/1")
	err = runStatement(ctx, db, tx, func(snap *tikvx.Snapshot) error {
		value, err := snap.Get(ctx, row)
		if err != nil {
			return err
		}
		fmt.Printf("read %s\n", value)
		if string(value) == "a" {
			putValue(ctx, db, "row/1", "b")
		}
		return errors.Join(tx.Put(row, append(value, '+')), tx.AssertExists(row),
			tx.Put(index, row), tx.Mark(index, app.Unchanged, 0))
	})
	fmt.Println(err)
	for w, err := range tx.Writes() {
		fmt.Printf("%s=%s locked=%t %v\n", w.Key, w.Value, w.Locked, err)
	}
	_, err = tx.Commit(ctx)
	fmt.Println(err, tx.Finished())
	// Output:
	// read a
	// read b
	// <nil>
	// index/1=row/1 locked=true <nil>
	// row/1=b+ locked=true <nil>
	// <nil> true
}

// A statement reads the stored rows and the earlier writes separately, and does not see its own changes.
func ExampleSavepoint_Before() {
	ctx, db := context.Background(), openSimulated()
	defer db.Close(ctx)
	putValue(ctx, db, "row/1", "stored")

	memory := 0
	err := db.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) error {
		row := []byte("row/1")
		if err := tx.Put(row, []byte("earlier")); err != nil {
			return err
		}
		start := tx.Savepoint()
		if err := tx.Put(row, []byte("current")); err != nil {
			return err
		}
		stored, err := tx.Snapshot().Get(ctx, row)
		fmt.Printf("%s %v\n", stored, err)
		for w, err := range start.Before(tikvx.Prefix([]byte("row/"))) {
			fmt.Printf("%s %v\n", w.Value, err)
		}
		w, err := tx.Written(row)
		fmt.Printf("%s %v\n", w.Value, err)
		return nil
	}, app.TxnLimits(tikvx.Limits{Txn: 1 << 30}), app.OnMemory(func(bytes int) { memory = bytes }))
	fmt.Println(err, memory > 0)
	// Output:
	// stored <nil>
	// earlier <nil>
	// current <nil>
	// <nil> true
}

// A transaction commits only while the schema that it has used is valid.
func ExampleValidUntil() {
	ctx, db := context.Background(), openSimulated()
	defer db.Close(ctx)

	errSchemaChanged := errors.New("the schema has changed")
	for _, changed := range []bool{false, true} {
		lease := app.ValidUntil(func(_ context.Context, at tikvx.Timestamp) (tikvx.Timestamp, error) {
			if changed {
				return 0, errSchemaChanged
			}
			return tikvx.TimestampAt(at.Time().Add(2 * time.Second)), nil
		})
		err := db.Update(ctx, func(_ context.Context, tx *tikvx.Txn) error {
			return tx.Put([]byte("row/1"), []byte("value"))
		}, lease)
		fmt.Println(tikvx.OutcomeOf(err), errors.Is(err, errSchemaChanged))
	}
	// Output:
	// committed false
	// aborted true
}
