//go:build !valueentry

package txnsnapshot

import (
	"context"

	"github.com/tikv/client-go/v2/kv"
)

// Get returns the value of a key, or ErrNotExist.
func (s *KVSnapshot) Get(ctx context.Context, key []byte) ([]byte, error) {
	entry, err := s.get(ctx, key, false)
	return entry.Value, err
}

// BatchGet returns the values of those keys that exist.
func (s *KVSnapshot) BatchGet(ctx context.Context, keys [][]byte) (map[string][]byte, error) {
	return batchGet(ctx, s, keys, false, func(e kv.ValueEntry) []byte { return e.Value })
}
