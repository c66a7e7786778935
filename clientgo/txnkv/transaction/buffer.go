package transaction

import (
	"bytes"
	"errors"
	"slices"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/app"

	tikverr "github.com/tikv/client-go/v2/error"
)

// buffer reads a transaction's writes.
type buffer interface {
	Len() int
	Size() int
	// Written returns the write of a key, or tikvx.ErrNotFound.
	Written(key []byte) (app.Write, error)
	// page returns the first writes of a range. It returns fewer than n only if the range has no more.
	page(r tikvx.KeyRange, reverse bool, n int) ([]app.Write, error)
}

// buffer returns the transaction's writes, or nil if it has not written or locked. The caller holds mu.
func (t *KVTxn) buffer() buffer {
	switch {
	case t.finished != nil:
		return t.finished
	case t.locking != nil, t.aborted != nil:
		return t.mirror
	case t.mirror != nil:
		return pessimisticBuffer{t.mirror, t.tx}
	case t.tx != nil:
		return txnBuffer{t.tx}
	}
	return nil
}

// txnBuffer is the buffer of a tikvx transaction.
type txnBuffer struct{ *tikvx.Txn }

func (b txnBuffer) page(r tikvx.KeyRange, reverse bool, n int) (writes []app.Write, _ error) {
	opts := []tikvx.ScanOption{tikvx.Range(r.Start, r.End), tikvx.Limit(n)}
	if reverse {
		opts = append(opts, tikvx.Reverse())
	}
	for w, err := range b.Writes(opts...) {
		if err != nil {
			return nil, err
		}
		writes = append(writes, w)
	}
	return writes, nil
}

// pessimisticBuffer is the buffer of a pessimistic transaction between its lock calls. It reads the writes from the
// mirror, because a tikvx transaction that has lost a lock rejects such reads, while client-go allows them.
type pessimisticBuffer struct {
	*mirror
	tx *tikvx.Txn
}

// page reads from tx, whose writes are already sorted. It falls back to the mirror if tx has lost a lock.
func (b pessimisticBuffer) page(r tikvx.KeyRange, reverse bool, n int) ([]app.Write, error) {
	writes, err := txnBuffer{b.tx}.page(r, reverse, n)
	if errors.Is(err, tikvx.ErrConflict) {
		return b.mirror.page(r, reverse, n)
	}
	return writes, err
}

// mirror is a copy of a pessimistic transaction's writes. client-go allows reads and writes during a lock call, but a
// tikvx transaction rejects them. So the mirror serves as the write buffer during a lock call.
type mirror struct {
	// values maps each written key to its value, which is nil for a deleted key.
	values map[string][]byte
	size   int
}

// newMirror copies the writes of tx.
func newMirror(tx *tikvx.Txn) (*mirror, error) {
	m := &mirror{values: make(map[string][]byte, tx.Len())}
	for w, err := range tx.Writes() {
		if err != nil {
			return nil, err
		}
		m.set(w.Key, w.Value)
	}
	return m, nil
}

// set records a write. An empty value is a deletion.
func (m *mirror) set(key, value []byte) {
	old, found := m.values[string(key)]
	if !found {
		m.size += len(key)
	}
	m.size += len(value) - len(old)
	m.values[string(key)] = append([]byte(nil), value...)
}

func (m *mirror) Len() int  { return len(m.values) }
func (m *mirror) Size() int { return m.size }

func (m *mirror) Written(key []byte) (app.Write, error) {
	value, found := m.values[string(key)]
	if !found {
		return app.Write{}, tikvx.ErrNotFound
	}
	return app.Write{Key: bytes.Clone(key), Value: bytes.Clone(value), Deleted: value == nil}, nil
}

// page ignores the page size and returns the whole range, because each call has to search and sort the unordered map.
func (m *mirror) page(r tikvx.KeyRange, reverse bool, _ int) (writes []app.Write, _ error) {
	for key, value := range m.values {
		if key >= string(r.Start) && (len(r.End) == 0 || key < string(r.End)) {
			writes = append(writes, app.Write{Key: []byte(key), Value: bytes.Clone(value), Deleted: value == nil})
		}
	}
	slices.SortFunc(writes, func(a, b app.Write) int { return bytes.Compare(a.Key, b.Key) })
	if reverse {
		slices.Reverse(writes)
	}
	return writes, nil
}

// totals is the buffer of a finished transaction, whose writes can no longer be read.
type totals struct{ length, size int }

func (f *totals) Len() int  { return f.length }
func (f *totals) Size() int { return f.size }

func (*totals) Written([]byte) (app.Write, error) { return app.Write{}, tikverr.ErrInvalidTxn }

func (*totals) page(tikvx.KeyRange, bool, int) ([]app.Write, error) {
	return nil, tikverr.ErrInvalidTxn
}
