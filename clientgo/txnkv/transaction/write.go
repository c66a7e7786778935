package transaction

import (
	"cmp"
	"context"
	"errors"

	"github.com/tikvx/tikvx"

	tikverr "github.com/tikv/client-go/v2/error"
	"github.com/tikv/client-go/v2/internal/convert"
)

// measure returns the totals of the written and deleted keys. The caller holds mu.
func (t *KVTxn) measure() totals {
	if b := t.buffer(); b != nil {
		return totals{b.Len(), b.Size()}
	}
	return totals{}
}

// IsReadOnly reports whether the transaction has neither writes nor locks. A write whose error fails the commit counts
// as a write.
func (t *KVTxn) IsReadOnly() bool { return get(t, &t.refused) == nil && t.Len() == 0 }

func (t *KVTxn) hasWrites() bool {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.measure().length > 0
}

// Len returns the number of written, deleted and locked keys.
func (t *KVTxn) Len() int {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.measure().length + len(t.unwritten)
}

// Size returns the bytes of the keys that [KVTxn.Len] counts and of their values.
func (t *KVTxn) Size() int {
	t.mu.RLock()
	defer t.mu.RUnlock()
	size := t.measure().size
	for key := range t.unwritten {
		size += len(key)
	}
	return size
}

// Set buffers a write of a key until the commit. The value must not be empty. After any error other than
// ErrCannotSetNilValue, the commit fails too. As in client-go, Set does not report that the transaction has lost a
// lock; the commit does.
func (t *KVTxn) Set(key, value []byte) error {
	if len(value) == 0 {
		return tikverr.ErrCannotSetNilValue
	}
	return t.write(key, value)
}

// Delete deletes a key when the transaction commits. An error also fails the commit.
func (t *KVTxn) Delete(key []byte) error { return t.write(key, nil) }

// write buffers a write of key, or its deletion if value is nil.
func (t *KVTxn) write(key, value []byte) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	err := t.begin(t.client.Context())
	switch {
	case t.finished != nil:
		return err
	case err != nil, t.aborted != nil: // an aborted transaction writes only to its mirror
	case t.locking != nil:
		t.locking.written = append(t.locking.written, string(key))
	default:
		err = apply(t.tx, key, value)
	}
	switch {
	case t.mirror != nil && errors.Is(err, tikvx.ErrConflict): // tx has lost a lock
		_ = t.refuse(err) // the commit returns it
	case err != nil:
		return t.refuse(err)
	}
	if t.mirror != nil {
		t.mirror.set(key, value)
	}
	t.writeCount.Add(1)
	delete(t.unwritten, string(key))
	return nil
}

// apply writes a key of tx, or deletes it if value is nil.
func apply(tx *tikvx.Txn, key, value []byte) error {
	if value == nil {
		return tx.Delete(key)
	}
	return tx.Put(key, value)
}

// refuse converts the error of a write, and records it so that the commit fails. client-go checks keys only at the
// commit, so programs written for it may ignore the error of a write. Without the record, such a program would commit
// only a part of its transaction. The caller holds mu.
func (t *KVTxn) refuse(err error) error {
	err = convert.Error(context.Background(), err)
	t.refused = cmp.Or(t.refused, err)
	return err
}
