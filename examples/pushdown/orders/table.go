// Package orders stores a table in TiDB's format, which the coprocessor reads, and builds plans for it. In SQL the
// table is
//
//	CREATE TABLE orders (id BIGINT PRIMARY KEY, customer BIGINT NOT NULL, amount BIGINT NOT NULL)
package orders

import (
	"context"
	"encoding/binary"
	"errors"
	"math/rand/v2"

	"github.com/tikvx/tikvx"
)

// Order is a row of the table.
type Order struct{ ID, Customer, Amount int64 }

// The IDs of the columns.
const (
	idColumn = iota + 1
	customerColumn
	amountColumn
)

// Table is the ID of a table of orders.
type Table int64

// signBit is flipped in encoded integers, so that their bytes sort like their values.
const signBit = 1 << 63

func appendInt(dst []byte, n int64) []byte {
	return binary.BigEndian.AppendUint64(dst, uint64(n)^signBit)
}

func (t Table) prefix() []byte { return append(appendInt([]byte("t"), int64(t)), "_r"...) }

// Key returns the key of a row.
func (t Table) Key(id int64) []byte { return appendInt(t.prefix(), id) }

// Range returns the range of all rows.
func (t Table) Range() tikvx.KeyRange { return tikvx.PrefixRange(t.prefix()) }

// rowHeader begins each value. The primary key is not in the value.
const rowHeader = "\x80\x00" + // version 2 of the row format, and no flags
	"\x02\x00\x00\x00" + // two columns with a value, and none that is NULL
	"\x02\x03" + // the IDs of the columns
	"\x08\x00\x10\x00" // the offsets at which their values end

// Value returns the stored form of the row.
func (o Order) Value() []byte {
	value := binary.LittleEndian.AppendUint64([]byte(rowHeader), uint64(o.Customer))
	return binary.LittleEndian.AppendUint64(value, uint64(o.Amount))
}

// The customers of generated rows are below Customers, and their amounts are below MaxAmount.
const (
	Customers = 200
	MaxAmount = 1000
)

// Load writes generated rows with the IDs 0 to rows-1. It uses several transactions, so some rows can be stored after
// any error. Call it again to store the rest.
func (t Table) Load(ctx context.Context, db *tikvx.Client, rows int64) error {
	const rowsPerTxn = 1000
	for first := int64(0); first < rows; first += rowsPerTxn {
		err := db.Update(ctx, func(_ context.Context, tx *tikvx.Txn) error {
			random := rand.New(rand.NewPCG(1, uint64(first)))
			for id := first; id < min(first+rowsPerTxn, rows); id++ {
				o := Order{ID: id, Customer: random.Int64N(Customers), Amount: random.Int64N(MaxAmount)}
				if err := tx.Put(t.Key(id), o.Value()); err != nil {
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

// Scan returns the orders of at least minAmount by ascending ID. It fetches every row, and filters in the client.
func (t Table) Scan(ctx context.Context, snap *tikvx.Snapshot, minAmount int64) ([]Order, error) {
	var list []Order
	prefix := t.prefix()
	for kv, err := range snap.Scan(ctx, tikvx.Prefix(prefix)) {
		if err != nil {
			return nil, err
		}
		if len(kv.Key) != len(prefix)+8 || len(kv.Value) != len(rowHeader)+16 {
			return nil, errors.New("the table has a row that is no order")
		}
		o := Order{
			ID:       int64(binary.BigEndian.Uint64(kv.Key[len(prefix):]) ^ signBit),
			Customer: int64(binary.LittleEndian.Uint64(kv.Value[len(rowHeader):])),
			Amount:   int64(binary.LittleEndian.Uint64(kv.Value[len(rowHeader)+8:])),
		}
		if o.Amount >= minAmount {
			list = append(list, o)
		}
	}
	return list, nil
}
