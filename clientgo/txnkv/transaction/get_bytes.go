//go:build !valueentry

package transaction

import "context"

// Get returns the value of a key, or ErrNotExist.
func (t *KVTxn) Get(ctx context.Context, key []byte) ([]byte, error) {
	if value, written, err := t.written(ctx, key); written {
		return value, err
	}
	return t.GetSnapshot().Get(ctx, key)
}

// BatchGet returns the values of those keys that exist.
func (t *KVTxn) BatchGet(ctx context.Context, keys [][]byte) (map[string][]byte, error) {
	return batchGet(ctx, t, keys, func(value []byte) []byte { return value },
		func(keys [][]byte) (map[string][]byte, error) { return t.GetSnapshot().BatchGet(ctx, keys) })
}
