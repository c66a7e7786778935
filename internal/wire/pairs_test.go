package wire

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/ports"
)

// TestPairsOfAllLengths decodes pairs whose lengths are encoded in one, two and three bytes.
func TestPairsOfAllLengths(t *testing.T) {
	var pairs []ports.Pair
	lengths := []int{0, 1, 127, 128, 129, 1<<14 - 20, 1<<14 - 1, 1 << 14, 1<<14 + 1}
	for i, key := range lengths {
		for j, value := range lengths {
			pairs = append(pairs, ports.Pair{
				Key: bytes.Repeat([]byte{byte(i + 1)}, key), Value: bytes.Repeat([]byte{byte(j + 1)}, value),
			})
		}
	}
	var decoder Decoder
	reply, err := decoder.Decode(ports.VerbScan, AppendReply(nil, &ports.ScanReply{Pairs: pairs}))
	require.NoError(t, err)
	got := reply.(*ports.ScanReply).Pairs
	require.Len(t, got, len(pairs))
	for i := range pairs {
		require.True(t, bytes.Equal(pairs[i].Key, got[i].Key), "key of %d bytes", len(pairs[i].Key))
		require.True(t, bytes.Equal(pairs[i].Value, got[i].Value), "value of %d bytes", len(pairs[i].Value))
		require.NotNil(t, got[i].Value)
		require.Equal(t, len(got[i].Value), cap(got[i].Value), "appending to a value must not change the next key")
	}
}
