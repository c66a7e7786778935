package lease

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// Holder is the record of a lease.
type Holder struct {
	// Key is the lease's key, and Value the data of the holder's option [Value].
	Key, Value []byte
	// Token is the holder's [Lease.Token]. Expires is the last timestamp at which the lease is live, unless it is renewed.
	Token, Expires ports.Timestamp
}

const (
	// magic begins every record. Its last byte is the format's version.
	magic = "lease\x01"
	// headerSize is the size of magic, token and expiry.
	headerSize = len(magic) + 16
)

// encode returns the stored form of the record.
func (h *Holder) encode() []byte {
	data := append(make([]byte, 0, headerSize+len(h.Value)), magic...)
	data = binary.BigEndian.AppendUint64(data, uint64(h.Token))
	data = binary.BigEndian.AppendUint64(data, uint64(h.Expires))
	return append(data, h.Value...)
}

// decode parses the value of a key. The result shares memory with both.
func decode(key, data []byte) (*Holder, error) {
	if len(data) < headerSize || !bytes.HasPrefix(data, []byte(magic)) {
		return nil, ErrFormat
	}
	return &Holder{
		Key:     key,
		Value:   data[headerSize:],
		Token:   ports.Timestamp(binary.BigEndian.Uint64(data[len(magic):])),
		Expires: ports.Timestamp(binary.BigEndian.Uint64(data[len(magic)+8:])),
	}, nil
}

// updateRecord runs a transaction that acquires, renews or releases a lease. The transaction is small and must not be
// late, so it does not queue behind the client's other work. It also runs on almost full disks, because the lease's
// holder may be the program that frees space.
func updateRecord(
	ctx context.Context, db *app.Client, fn func(context.Context, *app.Txn) error, opt app.TxnOption,
) error {
	return db.Update(ctx, fn, app.HighPriority(), app.Unlimited(), app.AllowDiskFull(), opt)
}

// reader is a transaction, a snapshot, or [newest].
type reader interface {
	Get(ctx context.Context, key []byte) ([]byte, error)
}

// newest is a reader of the newest committed values, with the attributes of [updateRecord].
type newest struct{ db *app.Client }

func (n newest) Get(ctx context.Context, key []byte) ([]byte, error) {
	return n.db.Get(ctx, key, app.HighPriority(), app.Unlimited())
}

// readRecord returns the record of a key, live or expired, or nil if the key does not exist.
func readRecord(ctx context.Context, from reader, key []byte) (*Holder, error) {
	data, err := from.Get(ctx, key)
	switch {
	case errors.Is(err, app.ErrNotFound):
		return nil, nil
	case err != nil:
		return nil, err
	}
	return decode(key, data)
}
