package dump

import (
	"bufio"
	"bytes"
	"cmp"
	"container/heap"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
)

// defaultRunSize is the memory for pairs that wait to be sorted.
const defaultRunSize = 32 << 20

// sorter sorts pairs by key with an external merge sort. Of pairs with equal keys it keeps the one on the last line.
type sorter struct {
	// dir is the directory of the temporary file, and runSize the memory at which the buffer is written to that file.
	dir     string
	runSize int
	buffer  pairBuffer
	// file holds the sorted runs, of which run i ends at the offset ends[i]. It is nil until the first run is written.
	file *os.File
	ends []int64
	// unlinked is set if the file has no name any more, so that it disappears even if the process is killed.
	unlinked bool
}

func (s *sorter) add(p pair) error {
	if s.buffer.add(p); s.buffer.size < s.runSize {
		return nil
	}
	return temporaryFileError(s.writeRun())
}

func temporaryFileError(err error) error {
	if err != nil {
		return fmt.Errorf("temporary file: %w", err)
	}
	return nil
}

// comparePairs orders pairs by key, and those with equal keys by descending line.
func comparePairs(a, b pair) int {
	return cmp.Or(bytes.Compare(a.key, b.key), cmp.Compare(b.line, a.line))
}

// recordHeaderLen is the size of the fields that precede a key and its value in a run: their lengths, the time of
// expiry and the line.
const recordHeaderLen = 4 + 4 + 8 + 8

func (s *sorter) writeRun() (err error) {
	if s.file == nil {
		if s.file, err = os.CreateTemp(s.dir, "tikvx-load-"); err != nil {
			return err
		}
		s.unlinked = os.Remove(s.file.Name()) == nil // Windows cannot remove an open file
	}
	slices.SortFunc(s.buffer.pairs, comparePairs)
	w := bufio.NewWriterSize(s.file, blockSize)
	for _, p := range s.buffer.pairs {
		b := binary.BigEndian.AppendUint32(w.AvailableBuffer(), uint32(len(p.key)))
		b = binary.BigEndian.AppendUint32(b, uint32(len(p.value)))
		b = binary.BigEndian.AppendUint64(b, uint64(p.expires))
		b = binary.BigEndian.AppendUint64(b, uint64(p.line))
		_, _ = w.Write(append(append(b, p.key...), p.value...)) // Flush returns the error
	}
	if err := w.Flush(); err != nil {
		return err
	}
	end, err := s.file.Seek(0, io.SeekCurrent)
	clear(s.buffer.pairs)
	s.ends, s.buffer = append(s.ends, end), pairBuffer{pairs: s.buffer.pairs[:0]}
	return err
}

// sorted returns the pairs in key order. It may be called more than once, after the last add.
func (s *sorter) sorted() (source, error) {
	slices.SortFunc(s.buffer.pairs, comparePairs)
	sources := []source{&sliceSource{s.buffer.pairs}}
	start := int64(0)
	for _, end := range s.ends {
		size := min(max(s.runSize/len(s.ends), 1<<10), blockSize) // the readers share the memory of one run
		sources = append(sources, &runSource{r: bufio.NewReaderSize(io.NewSectionReader(s.file, start, end-start), size)})
		start = end
	}
	m := &merger{}
	for _, src := range sources {
		switch p, err := src.next(); {
		case err == nil:
			heap.Push(&m.cursors, &cursor{src: src, pair: p})
		case !errors.Is(err, io.EOF):
			return nil, err
		}
	}
	return m, nil
}

// close removes the temporary file.
func (s *sorter) close() {
	if s.file == nil {
		return
	}
	_ = s.file.Close() // the content is no longer needed
	if !s.unlinked {
		_ = os.Remove(s.file.Name())
	}
}

// sliceSource returns the pairs of a slice.
type sliceSource struct{ pairs []pair }

func (s *sliceSource) next() (p pair, _ error) {
	if len(s.pairs) == 0 {
		return pair{}, io.EOF
	}
	p, s.pairs = s.pairs[0], s.pairs[1:]
	return p, nil
}

// runSource returns the pairs of a run in the temporary file.
type runSource struct {
	r      *bufio.Reader
	header [recordHeaderLen]byte
	data   []byte
}

func (s *runSource) next() (pair, error) {
	if _, err := io.ReadFull(s.r, s.header[:]); errors.Is(err, io.EOF) {
		return pair{}, io.EOF
	} else if err != nil {
		return pair{}, temporaryFileError(err)
	}
	keyLen := int(binary.BigEndian.Uint32(s.header[:]))
	size := keyLen + int(binary.BigEndian.Uint32(s.header[4:]))
	if cap(s.data) < size || cap(s.data) > blockSize { // a run does not retain the memory of a large pair
		s.data = make([]byte, size)
	}
	if _, err := io.ReadFull(s.r, s.data[:size]); errors.Is(err, io.EOF) {
		return pair{}, temporaryFileError(io.ErrUnexpectedEOF)
	} else if err != nil {
		return pair{}, temporaryFileError(err)
	}
	return pair{
		key: s.data[:keyLen], value: s.data[keyLen:size],
		expires: int64(binary.BigEndian.Uint64(s.header[8:])), line: int(binary.BigEndian.Uint64(s.header[16:])),
	}, nil
}

// merger merges sorted sources, and returns the first pair of each key.
type merger struct {
	cursors cursorHeap
	// last is the key of the previous pair, if started is set.
	last    []byte
	started bool
}

func (m *merger) next() (pair, error) {
	for len(m.cursors) > 0 {
		c := m.cursors[0]
		if !m.started || !bytes.Equal(c.pair.key, m.last) {
			m.last, m.started = append(m.last[:0], c.pair.key...), true
			return c.pair, nil
		}
		var err error
		switch c.pair, err = c.src.next(); {
		case err == nil:
			heap.Fix(&m.cursors, 0)
		case errors.Is(err, io.EOF):
			heap.Pop(&m.cursors)
		default:
			return pair{}, err
		}
	}
	return pair{}, io.EOF
}

// cursor is a source with its current pair.
type cursor struct {
	src  source
	pair pair
}

// cursorHeap is a min-heap of cursors.
type cursorHeap []*cursor

// Len implements [heap.Interface].
func (h *cursorHeap) Len() int { return len(*h) }

// Less implements [heap.Interface].
func (h *cursorHeap) Less(i, j int) bool { return comparePairs((*h)[i].pair, (*h)[j].pair) < 0 }

// Swap implements [heap.Interface].
func (h *cursorHeap) Swap(i, j int) { (*h)[i], (*h)[j] = (*h)[j], (*h)[i] }

// Push implements [heap.Interface].
func (h *cursorHeap) Push(c any) { *h = append(*h, c.(*cursor)) }

// Pop implements [heap.Interface].
func (h *cursorHeap) Pop() any {
	c := (*h)[len(*h)-1]
	*h = (*h)[:len(*h)-1]
	return c
}
