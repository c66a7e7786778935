package tableguard

import (
	"context"
	"iter"
	"time"

	"github.com/tikvx/tikvx/ports"
)

// Pair has the fields of app.KV. This package cannot import package app, which uses it.
type Pair = struct {
	Key, Value []byte
	TTL        time.Duration
}

// Getter returns the pairs of those keys that exist.
type Getter func(ctx context.Context, keys [][]byte) ([]Pair, error)

// GetterOf returns the Getter for the method BatchGet of an app.Reader.
func GetterOf[S ~[]P, P ~Pair](batchGet func(context.Context, [][]byte) (S, error)) Getter {
	return func(ctx context.Context, keys [][]byte) (pairs []Pair, _ error) {
		found, err := batchGet(ctx, keys)
		for _, kv := range found {
			pairs = append(pairs, Pair(kv))
		}
		return pairs, err
	}
}

// Reader reads one snapshot.
type Reader struct {
	get Getter
	// ends returns the keys and values of the first pair of one range and the last of another, as far as they can be read.
	ends func(ctx context.Context, first, last ports.KeyRange) [][]byte
}

// ReaderOf returns the Reader for the methods BatchGet and Scan of a snapshot, given app.Within, app.Limit and
// app.Reverse.
func ReaderOf[S ~[]P, P ~Pair, O any](
	batchGet func(context.Context, [][]byte) (S, error), scan func(context.Context, ...O) iter.Seq2[P, error],
	within func(ports.KeyRange) O, limit func(int) O, reverse func() O,
) Reader {
	ends := func(ctx context.Context, first, last ports.KeyRange) (found [][]byte) {
		for _, opts := range [][]O{{within(first), limit(1)}, {within(last), limit(1), reverse()}} {
			for kv, err := range scan(ctx, opts...) {
				if err == nil {
					found = append(found, Pair(kv).Key, Pair(kv).Value)
				}
				break
			}
		}
		return found
	}
	return Reader{get: GetterOf(batchGet), ends: ends}
}
