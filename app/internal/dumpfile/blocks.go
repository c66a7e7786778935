package dumpfile

import (
	"bytes"

	"github.com/tikvx/tikvx/app/internal/pairsort"
)

// A block is a sequence of whole lines that one worker parses. A line that does not end within maxBlock bytes is left
// to the serial parser.
const (
	minBlock = 256 << 10
	maxBlock = 1 << 20
)

// blockRows describes the rows of a parsed block.
type blockRows struct {
	parser      RowParser
	count       int64
	first, last []byte
	// ascend is set if each key is greater than the one before.
	ascend bool
}

// blockFraming cuts JSON Lines into blocks, and decodes each into the records of its rows.
func blockFraming(maxPair int) framing[blockRows] {
	return framing[blockRows]{
		marker: []byte("\n"), cutAt: 1, minSize: minBlock, maxSize: maxBlock,
		decodedSize: func(text []byte) (int, bool) { return len(text), true }, // a record is shorter than its row
		decode:      func(block *piece[blockRows]) bool { return parseBlock(block, maxPair) },
	}
}

// parseBlock reports whether a block has only rows as [AppendRow] writes them, whose pairs are within the limits.
func parseBlock(block *piece[blockRows], maxPair int) bool {
	rows, records := &block.state, block.decoded[:0]
	rows.count, rows.ascend = 0, true
	for text := block.raw; len(text) > 0; rows.count++ {
		p, rest, ok := rows.parser.Parse(text)
		if !ok || len(rest) == 0 || rest[0] != '\n' || len(p.Key) > MaxKeySize || p.Size() > maxPair {
			return false
		}
		if rows.count == 0 {
			rows.first = append(rows.first[:0], p.Key...)
		} else if bytes.Compare(p.Key, rows.last) <= 0 {
			rows.ascend = false
		}
		rows.last = append(rows.last[:0], p.Key...)
		records = pairsort.AppendRecord(records, &p)
		text = rest[1:]
	}
	block.decoded = records
	return rows.count > 0
}
