//go:build valueentry

package clientgo_test

import (
	"context"

	"github.com/tikv/client-go/v2/kv"
)

const valueEntry = true

// get reads a key of a transaction or a snapshot.
func get(ctx context.Context, from interface {
	Get(context.Context, []byte, ...kv.GetOption) (kv.ValueEntry, error)
}, key string,
) (string, error) {
	entry, err := from.Get(ctx, []byte(key))
	return string(entry.Value), err
}
