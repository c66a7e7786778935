package guide

import (
	"context"
	"encoding/binary"

	"github.com/tikvx/tikvx"
)

// orderPrefix ends with a zero byte, so that the prefix of "ada" does not match "adam". Names must not contain one.
func orderPrefix(customer string) []byte { return []byte("order/" + customer + "\x00") }

// orderKey sorts by customer, and then by number.
func orderKey(customer string, number uint64) []byte {
	return binary.BigEndian.AppendUint64(orderPrefix(customer), number)
}

// latestOrders returns a customer's last n orders, newest first.
func latestOrders(ctx context.Context, s *tikvx.Snapshot, customer string, n int) (orders []string, err error) {
	for kv, err := range s.Scan(ctx, tikvx.Prefix(orderPrefix(customer)), tikvx.Reverse(), tikvx.Limit(n)) {
		if err != nil {
			return nil, err
		}
		orders = append(orders, string(kv.Value))
	}
	return orders, nil
}

// page returns up to size pairs after the cursor, and the cursor of the next page. The cursor is nil before the first
// page and after the last. size must be positive.
func page(ctx context.Context, db *tikvx.Client, prefix, cursor []byte, size int) ([]tikvx.KV, []byte, error) {
	s, err := db.Snapshot(ctx)
	if err != nil {
		return nil, nil, err
	}
	var pairs []tikvx.KV
	for kv, err := range s.Scan(ctx, tikvx.Prefix(prefix), tikvx.After(cursor), tikvx.Limit(size+1)) {
		if err != nil {
			return nil, nil, err
		}
		if len(pairs) == size { // the extra pair shows that another page follows
			return pairs, pairs[size-1].Key, nil
		}
		pairs = append(pairs, kv)
	}
	return pairs, nil, nil
}
