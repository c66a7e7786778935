package dumpfile

import (
	"bytes"
	"fmt"
	"slices"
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

// Each row takes a quarter of a block, so that the defect visits each place in the third one.
func TestDefectAtEachPlaceOfABlock(t *testing.T) {
	const maxPair = 2 * BlockSize
	value := bytes.Repeat([]byte("v"), minBlock/4)
	for name, spoil := range map[string]func(h *Header, previous, p *Pair){
		"repeated key":  func(_ *Header, previous, p *Pair) { p.Key = previous.Key },
		"outside range": func(h *Header, _, p *Pair) { h.Range.End = p.Key },
		"long key":      func(_ *Header, _, p *Pair) { p.Key, p.Value = slices.Concat(p.Key, value, value[:2000]), nil },
		"large pair":    func(_ *Header, _, p *Pair) { p.Value = bytes.Repeat(value, 3) },
	} {
		for place := 8; place < 12; place++ {
			header, pairs := &Header{Version: Version}, make([]Pair, 13)
			for i := range pairs {
				pairs[i] = Pair{Key: fmt.Appendf(nil, "k%02d", i), Value: value}
			}
			spoil(header, &pairs[place-1], &pairs[place])
			src, err := OpenJSON(bytes.NewReader(dumpOf(pairs)), header, false, maxPair, new(Workers))
			require.NoError(t, err)
			var defect *LineError
			require.ErrorAs(t, Drain(src, nil), &defect, name)
			require.Equal(t, place+2, defect.Line, name)
		}
	}
}
