package check

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/ports"
)

// Large transactions have each of their keys once, and most of them are found without a search.
func TestKeysOfLargeTransactions(t *testing.T) {
	const keys = 1000
	m := NewInvariants(nil, nil)
	for round := range 2 {
		for i := range keys {
			for start := range ports.Timestamp(2) {
				key := fmt.Append(nil, (i+7*int(start))%keys)
				k := m.key(m.txn(1+start), key)
				require.Equal(t, key, m.name(k))
				require.Equal(t, round > 0, k.locked)
				k.locked = true
			}
		}
	}
	require.Equal(t, keys, m.txn(1).keys)
	require.Len(t, m.memory.places, 2*(keys-searchedKeys))
}
