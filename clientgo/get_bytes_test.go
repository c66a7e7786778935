//go:build !valueentry

package clientgo_test

import "context"

const valueEntry = false

// get reads a key of a transaction or a snapshot.
func get(ctx context.Context, from interface {
	Get(context.Context, []byte) ([]byte, error)
}, key string,
) (string, error) {
	value, err := from.Get(ctx, []byte(key))
	return string(value), err
}
