package rows_test

import (
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/core/rows"
	"github.com/tikvx/tikvx/ports"
)

// TiKV reports the key of a locked pair in its lock. For shared locks, the key is in the member locks.
func TestKeyOfFallsBackToLock(t *testing.T) {
	for _, p := range []ports.Pair{
		{Key: []byte("k"), Err: &ports.KeyError{}},
		{Err: &ports.KeyError{Lock: ports.Lock{Key: []byte("k")}}},
		{Err: &ports.KeyError{Lock: ports.Lock{Shared: []ports.Lock{{Key: []byte("k")}}}}},
	} {
		require.Equal(t, "k", string(rows.KeyOf(&p)))
	}
	require.Empty(t, rows.KeyOf(&ports.Pair{Err: &ports.KeyError{}}))
}

// Places matches the pairs of random replies in any order, and rejects a duplicate or unrequested key.
func TestPlacesMatchesPairsInAnyOrder(t *testing.T) {
	rnd := rand.New(rand.NewPCG(1, 2))
	for range 2000 {
		keys := make([][]byte, 1+rnd.IntN(6))
		for i := range keys {
			keys[i] = []byte{byte('a' + 2*i)}
		}
		order := rnd.Perm(len(keys))[:rnd.IntN(len(keys)+1)]
		pairs := make([]ports.Pair, len(order))
		for i, at := range order {
			pairs[i].Key = keys[at]
		}
		wrong := byte('a' + rnd.IntN(2*len(keys)))
		pairs = append(pairs, ports.Pair{Key: []byte{wrong}})

		places, seen := rows.PlacesAmong(keys), map[int]bool{}
		for i, at := range order {
			got, ok := places.Of(pairs, i)
			require.True(t, ok)
			require.Equal(t, at, got)
			seen[at] = true
		}
		_, asked := rows.Find(keys, []byte{wrong})
		_, ok := places.Of(pairs, len(order))
		require.Equal(t, asked && !seen[int(wrong-'a')/2], ok, "%v, then %c", order, wrong)
	}
}
