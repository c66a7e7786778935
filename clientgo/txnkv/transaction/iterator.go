package transaction

import (
	"bytes"
	"context"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/app"

	"github.com/tikv/client-go/v2/internal/convert"
	"github.com/tikv/client-go/v2/kv"
	"github.com/tikv/client-go/v2/txnkv/txnsnapshot"
)

// Iter returns an iterator over [start, end) with the transaction's writes. An empty end means no upper bound.
func (t *KVTxn) Iter(start, end []byte) (txnsnapshot.Iterator, error) {
	stored, err := t.snapshot.Iter(start, end)
	if err != nil {
		return nil, err
	}
	return t.merge(stored, start, end, false)
}

// IterReverse is like [txnsnapshot.KVSnapshot.IterReverse], with the transaction's writes.
func (t *KVTxn) IterReverse(end []byte, lowerBound ...[]byte) (txnsnapshot.Iterator, error) {
	stored, err := t.snapshot.IterReverse(end, lowerBound...)
	if err != nil {
		return nil, err
	}
	return t.merge(stored, bytes.Join(lowerBound, nil), end, true)
}

// merge overlays an iterator of the snapshot with the writes in its range.
func (t *KVTxn) merge(stored txnsnapshot.Iterator, start, end []byte, reverse bool) (txnsnapshot.Iterator, error) {
	if t.Len() == 0 || convert.EmptyRange(start, end) {
		return stored, nil
	}
	rest := tikvx.KeyRange{Start: bytes.Clone(start), End: bytes.Clone(end)}
	m := &merged{txn: t, stored: stored, rest: rest, reverse: reverse}
	if err := m.settle(); err != nil {
		return nil, err
	}
	return m, nil
}

// writesPage is the number of writes that an iterator copies from the buffer at a time.
const writesPage = 32

// merged is the iterator of a transaction that has written.
type merged struct {
	txn     *KVTxn
	stored  txnsnapshot.Iterator
	reverse bool
	// writes are the next writes in the iterator's order. rest is the range after them, unless drained is set.
	writes  []app.Write
	rest    tikvx.KeyRange
	drained bool
	// onWrite is set if the current pair is writes[0].
	onWrite bool
}

func (m *merged) Valid() bool { return m.onWrite || m.stored.Valid() }

func (m *merged) Key() []byte {
	if m.onWrite {
		return m.writes[0].Key
	}
	return m.stored.Key()
}

func (m *merged) Value() []byte {
	if m.onWrite {
		return m.writes[0].Value
	}
	return m.stored.Value()
}

func (m *merged) Next() (err error) {
	if m.onWrite {
		m.writes = m.writes[1:]
	} else {
		err = m.stored.Next()
	}
	if err == nil {
		err = m.settle()
	}
	if err != nil {
		m.Close()
	}
	return err
}

func (m *merged) Close() {
	m.stored.Close()
	m.writes, m.drained, m.onWrite = nil, true, false
}

// settle skips deleted and overwritten pairs, and decides which of the two sources has the current pair.
func (m *merged) settle() error {
	for m.onWrite = false; ; m.writes = m.writes[1:] {
		if err := m.loadWrites(); err != nil || len(m.writes) == 0 {
			return err
		}
		order := -1
		if m.stored.Valid() {
			if order = bytes.Compare(m.writes[0].Key, m.stored.Key()); m.reverse {
				order = -order
			}
		}
		if order > 0 {
			return nil
		}
		if order == 0 {
			if err := m.stored.Next(); err != nil {
				return err
			}
		}
		if m.onWrite = !m.writes[0].Deleted; m.onWrite {
			return nil
		}
	}
}

// loadWrites copies the next page of writes, if the previous one is used up.
func (m *merged) loadWrites() error {
	if len(m.writes) > 0 || m.drained {
		return nil
	}
	opts := []tikvx.ScanOption{tikvx.Range(m.rest.Start, m.rest.End), tikvx.Limit(writesPage)}
	if m.reverse {
		opts = append(opts, tikvx.Reverse())
	}
	m.txn.mu.RLock()
	defer m.txn.mu.RUnlock()
	for w, err := range m.txn.tx.Writes(opts...) {
		if err != nil {
			return convert.Error(context.Background(), err)
		}
		m.writes = append(m.writes, w)
	}
	if m.drained = len(m.writes) < writesPage; m.drained {
		return nil
	}
	if last := m.writes[writesPage-1].Key; m.reverse {
		m.rest.End = bytes.Clone(last)
	} else {
		m.rest.Start = kv.NextKey(last)
	}
	return nil
}
