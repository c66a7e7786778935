package dumpfile

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"
)

// The serial parser reads the first block, the one with a line that is too long, and the one with a dump's last line.
func TestWorkersParseAllUsualBlocks(t *testing.T) {
	pairs := manyPairs(maxBlock)
	dump := dumpOf(pairs)
	rows := dump[bytes.IndexByte(dump, '\n')+1 : bytes.LastIndexByte(dump, '{')]
	for header, text := range map[*Header][]byte{{Version: Version}: dump, nil: rows} {
		workers := new(Workers)
		src, err := OpenJSON(bytes.NewReader(text), header, false, MaxPairSize, workers)
		require.NoError(t, err)
		read, serialText := 0, 0
		require.NoError(t, Drain(src, func(p Pair) error {
			row := AppendRow(nil, &p)
			require.True(t, bytes.Equal(AppendRow(nil, &pairs[read]), row))
			if read++; !src.(*jsonSource).blocks.current.isDecoded || src.(*jsonSource).text.Buffered() > 1 {
				serialText += len(row)
			}
			return nil
		}))
		require.Len(t, pairs, read)
		require.Greater(t, len(text), maxBlock+7*minBlock)
		require.Less(t, serialText, maxBlock+4*minBlock)
	}
}
