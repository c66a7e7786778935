package buffer

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"
)

// Values around and far above the size of an arena chunk are stored whole, and so are the small values between them.
func TestValuesLargerThanAChunkAreStoredWhole(t *testing.T) {
	sizes := []int{
		1, firstChunkSize, 3000, maxChunkSize - entryHeader - 1, maxChunkSize, 3000, 20 << 20, 1, maxChunkSize + 1,
	}
	var b Buffer
	values := make([][]byte, len(sizes))
	for i, size := range sizes {
		values[i] = bytes.Repeat([]byte{byte(1 + i)}, size)
		require.Equal(t, Accepted, b.Put([]byte{byte(i)}, values[i]))
	}
	for i, want := range values {
		got, _ := b.Get([]byte{byte(i)})
		require.True(t, bytes.Equal(want, got), "value %d of %d bytes", i, len(want))
	}
}
