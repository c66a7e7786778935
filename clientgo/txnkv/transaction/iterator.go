package transaction

import (
	"bytes"
	"context"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/app"

	tikverr "github.com/tikv/client-go/v2/error"
	"github.com/tikv/client-go/v2/internal/convert"
	"github.com/tikv/client-go/v2/kv"
	"github.com/tikv/client-go/v2/txnkv/txnsnapshot"
)

// Iter returns an iterator over [start, end) that includes the transaction's own writes. An empty end means no upper
// bound.
//
// The transaction may write while the iterator is open. As in client-go, the iterator looks ahead to the next key of
// its range that the transaction has written. It sees a new write only at or after that key.
func (t *KVTxn) Iter(start, end []byte) (txnsnapshot.Iterator, error) {
	stored, err := t.GetSnapshot().Iter(start, end)
	if err != nil {
		return nil, err
	}
	return t.merge(stored, start, end, false)
}

// IterReverse is like [txnsnapshot.KVSnapshot.IterReverse], with the transaction's writes.
func (t *KVTxn) IterReverse(end []byte, lowerBound ...[]byte) (txnsnapshot.Iterator, error) {
	stored, err := t.GetSnapshot().IterReverse(end, lowerBound...)
	if err != nil {
		return nil, err
	}
	return t.merge(stored, bytes.Join(lowerBound, nil), end, true)
}

// merge overlays an iterator of the snapshot with the writes in its range.
func (t *KVTxn) merge(stored txnsnapshot.Iterator, start, end []byte, reverse bool) (txnsnapshot.Iterator, error) {
	if !t.hasWrites() || convert.EmptyRange(start, end) {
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
	// writes are the next writes in the iterator's order. rest is the range that they were copied from, and
	// copiedAt the transaction's write count at that time. drained is set if rest had no more writes.
	writes   []app.Write
	rest     tikvx.KeyRange
	copiedAt uint64
	drained  bool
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

// Value returns the current pair's value. For a key that the transaction has written, that is its newest write, which
// is empty if the key was deleted after the iterator reached it.
func (m *merged) Value() []byte {
	if !m.onWrite {
		return m.stored.Value()
	}
	if m.outdated() {
		switch value, _, err := m.txn.written(context.Background(), m.writes[0].Key); {
		case err == nil:
			return value
		case tikverr.IsErrNotFound(err):
			return []byte{}
		}
	}
	return m.writes[0].Value
}

func (m *merged) Next() (err error) {
	if m.onWrite {
		m.skipWrite()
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

// settle moves to the next visible pair, and sets onWrite if that pair comes from the writes rather than the snapshot.
// It skips deleted keys, and stored pairs that the transaction has overwritten.
func (m *merged) settle() error {
	for m.onWrite = false; ; m.skipWrite() {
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
		m.onWrite = !m.writes[0].Deleted
		if m.onWrite {
			return nil
		}
	}
}

// outdated reports whether the transaction has written since the writes were copied.
func (m *merged) outdated() bool { return m.copiedAt != m.txn.writeCount.Load() }

// skipWrite moves past writes[0].
func (m *merged) skipWrite() {
	key := m.writes[0].Key
	m.writes = m.writes[1:]
	if m.outdated() {
		m.writes, m.drained = nil, false
	}
	switch {
	case len(m.writes) > 0:
	case m.reverse:
		m.rest.End = bytes.Clone(key)
	default:
		m.rest.Start = kv.NextKey(key)
	}
}

// loadWrites copies the next page of writes, if the previous one is used up or outdated.
func (m *merged) loadWrites() error {
	page := writesPage
	switch {
	case len(m.writes) == 0 && m.drained:
		return nil
	case m.copiedAt != 0 && m.outdated():
		page = 1 // the program writes while it iterates, so its next write would outdate a longer page
	case len(m.writes) > 0:
		return nil
	}
	switch {
	case len(m.writes) == 0:
	case m.reverse:
		m.rest.End = kv.NextKey(m.writes[0].Key)
	default:
		m.rest.Start = m.writes[0].Key
	}
	m.txn.mu.RLock()
	defer m.txn.mu.RUnlock()
	writes, err := m.txn.buffer().page(m.rest, m.reverse, page)
	m.writes, m.copiedAt, m.drained = writes, m.txn.writeCount.Load(), len(writes) < page
	return convert.Error(context.Background(), err)
}
