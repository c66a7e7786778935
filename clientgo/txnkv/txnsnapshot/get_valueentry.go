//go:build valueentry

package txnsnapshot

import (
	"context"

	"github.com/tikv/client-go/v2/kv"
)

// Get returns the value of a key, or ErrNotExist. The only option is [kv.WithReturnCommitTS].
func (s *KVSnapshot) Get(ctx context.Context, key []byte, opts ...kv.GetOption) (kv.ValueEntry, error) {
	return s.get(ctx, key, len(opts) > 0)
}

// BatchGet returns the values of those keys that exist. The only option is [kv.WithReturnCommitTS].
func (s *KVSnapshot) BatchGet(
	ctx context.Context, keys [][]byte, opts ...kv.BatchGetOption,
) (map[string]kv.ValueEntry, error) {
	return batchGet(ctx, s, keys, len(opts) > 0, func(e kv.ValueEntry) kv.ValueEntry { return e })
}
