package rangeread

import (
	"fmt"
	"math"

	"github.com/tikvx/tikvx/app/internal/dumpfile"
)

// Spool is a queue of pages in a temporary file, which the first Add creates.
type Spool struct {
	// Dir is the directory of the file. The default is [os.TempDir].
	Dir    string
	file   spillFile
	blocks []spillBlock
}

// SpoolRoom returns how many bytes all spools on a disk may take together, given its free space. It is the share that
// [readAhead] takes, and may be negative.
func SpoolRoom(free int64, isKnown bool) int64 {
	if !isKnown {
		return math.MaxInt64
	}
	return (free - keptFree) / freeShare
}

// Add appends a page. An error does not affect the earlier pages.
func (s *Spool) Add(pairs []dumpfile.Pair) error {
	block, err := s.file.write(s.Dir, pairs)
	if err == nil {
		s.blocks = append(s.blocks, block)
	}
	return err
}

// Next removes the first page and returns it. It returns no pairs if the spool is empty.
func (s *Spool) Next() ([]dumpfile.Pair, error) {
	if len(s.blocks) == 0 {
		return nil, nil
	}
	pairs, err := s.file.read(s.blocks[0])
	if err != nil {
		return nil, fmt.Errorf("temporary file: %w", err)
	}
	s.blocks = s.blocks[1:]
	return pairs, nil
}

// Close removes the file.
func (s *Spool) Close() { s.file.close() }
