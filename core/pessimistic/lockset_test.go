package pessimistic

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestKeysAreFoundWithAndWithoutTheIndex(t *testing.T) {
	var l lockSet
	for n := range byte(2 * fewKeys) {
		require.Nil(t, l.find([]byte{n}))
		l.recordRequest([]byte{n}, false)
		for i := range n + 1 {
			require.Same(t, l.all[i], l.find([]byte{i}))
		}
	}
	require.Len(t, l.keys, 2*fewKeys)
}
