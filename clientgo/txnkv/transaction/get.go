package transaction

import (
	"context"
	"errors"
	"maps"

	"github.com/tikvx/tikvx"

	tikverr "github.com/tikv/client-go/v2/error"
	"github.com/tikv/client-go/v2/internal/convert"
)

// written returns the transaction's own write of a key, and whether there is one. For a key that the transaction has
// deleted, it returns true and ErrNotExist.
func (t *KVTxn) written(ctx context.Context, key []byte) (value []byte, written bool, err error) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	b := t.buffer()
	if b == nil || b.Len() == 0 {
		return nil, false, nil
	}
	w, err := b.Written(key)
	switch {
	case errors.Is(err, tikvx.ErrNotFound):
		return nil, false, nil
	case w.Deleted:
		return nil, true, tikverr.ErrNotExist
	}
	return w.Value, true, convert.Error(ctx, err)
}

// batchGet looks keys up in the transaction's writes, and calls stored to read the remaining keys from the snapshot.
// result converts a written value to the result type.
func batchGet[V any](
	ctx context.Context, t *KVTxn, keys [][]byte, result func([]byte) V, stored func([][]byte) (map[string]V, error),
) (map[string]V, error) {
	if !t.hasWrites() {
		return stored(keys)
	}
	own, rest := map[string]V{}, make([][]byte, 0, len(keys))
	for _, key := range keys {
		switch value, written, err := t.written(ctx, key); {
		case !written:
			rest = append(rest, key)
		case err == nil:
			own[string(key)] = result(value)
		case !tikverr.IsErrNotFound(err):
			return nil, err
		}
	}
	found, err := stored(rest)
	if err == nil {
		maps.Copy(found, own)
	}
	return found, err
}
