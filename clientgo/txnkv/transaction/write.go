package transaction

import (
	"cmp"
	"context"

	"github.com/tikvx/tikvx"

	tikverr "github.com/tikv/client-go/v2/error"
	"github.com/tikv/client-go/v2/internal/convert"
)

// inspect returns what f says about the transaction's writes, or none if it has not written or locked.
func inspect[T any](t *KVTxn, none T, f func(*tikvx.Txn) T) T {
	t.mu.RLock()
	defer t.mu.RUnlock()
	if t.tx == nil {
		return none
	}
	return f(t.tx)
}

// IsReadOnly reports whether the transaction has neither writes nor locks.
func (t *KVTxn) IsReadOnly() bool {
	return get(t, &t.refused) == nil &&
		inspect(t, true, func(tx *tikvx.Txn) bool { return t.finished && !t.dirty || tx.ReadOnly() })
}

func (t *KVTxn) hasWrites() bool { return inspect(t, 0, (*tikvx.Txn).Len) > 0 }

// Len returns the number of written, deleted and locked keys.
func (t *KVTxn) Len() int {
	return inspect(t, 0, func(tx *tikvx.Txn) int { return tx.Len() + len(t.unwritten) })
}

// Size returns the bytes of the keys that [KVTxn.Len] counts and of their values.
func (t *KVTxn) Size() int {
	return inspect(t, 0, func(tx *tikvx.Txn) int {
		size := tx.Size()
		for key := range t.unwritten {
			size += len(key)
		}
		return size
	})
}

// Set writes a value, which must not be empty, when the transaction commits. Any error other than
// ErrCannotSetNilValue also fails the commit.
func (t *KVTxn) Set(key, value []byte) error {
	if len(value) == 0 {
		return tikverr.ErrCannotSetNilValue
	}
	return t.write(key, func(tx *tikvx.Txn) error { return tx.Put(key, value) })
}

// Delete deletes a key when the transaction commits. An error also fails the commit.
func (t *KVTxn) Delete(key []byte) error {
	return t.write(key, func(tx *tikvx.Txn) error { return tx.Delete(key) })
}

// write buffers a write of key. client-go checks a key only when it commits, so programs that ignore the result of a
// write rely on the commit to fail. Otherwise they would commit a part of the transaction.
func (t *KVTxn) write(key []byte, f func(*tikvx.Txn) error) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	ctx := context.Background()
	err := t.begin(ctx)
	if err == nil {
		err = f(t.tx)
	}
	if err = convert.Error(ctx, err); err == nil {
		t.writeCount.Add(1)
		delete(t.unwritten, string(key))
	} else if !t.finished {
		t.refused = cmp.Or(t.refused, err)
	}
	return err
}
