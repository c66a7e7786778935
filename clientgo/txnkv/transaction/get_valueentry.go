//go:build valueentry

package transaction

import (
	"context"

	"github.com/tikv/client-go/v2/kv"
)

// Get returns the value of a key, or ErrNotExist.
func (t *KVTxn) Get(ctx context.Context, key []byte, opts ...kv.GetOption) (kv.ValueEntry, error) {
	if value, written, err := t.written(ctx, key); written {
		return kv.ValueEntry{Value: value}, err
	}
	return t.GetSnapshot().Get(ctx, key, opts...)
}

// BatchGet returns the values of those keys that exist.
func (t *KVTxn) BatchGet(
	ctx context.Context, keys [][]byte, opts ...kv.BatchGetOption,
) (map[string]kv.ValueEntry, error) {
	return batchGet(ctx, t, keys, func(value []byte) kv.ValueEntry { return kv.ValueEntry{Value: value} },
		func(keys [][]byte) (map[string]kv.ValueEntry, error) {
			return t.GetSnapshot().BatchGet(ctx, keys, opts...)
		})
}
