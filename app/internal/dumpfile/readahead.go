package dumpfile

import (
	"bufio"
	"bytes"
	"io"
	"runtime"
	"slices"
	"sync"
)

const (
	// serialBytes is the start of an input that is not decoded concurrently. Most files are shorter, and many readers
	// need only the first line.
	serialBytes = 256 << 10
	// A queue is full once it takes bytesPerPiece of memory for each piece that it may hold, or maxQueueBytes.
	bytesPerPiece = 1 << 20
	maxQueueBytes = 8 << 20
)

// framing describes how an input is cut into pieces, and how they are decoded. T is a decoder's own state.
type framing[T any] struct {
	// A piece ends cutAt bytes into the first marker that follows minSize bytes. Without one, it ends at about maxSize.
	marker                  []byte
	cutAt, minSize, maxSize int
	// decodedSize returns the memory that decode will need, or false for a piece that is too large.
	decodedSize func(raw []byte) (int, bool)
	// minDecoded is the least such memory that is worth a worker.
	minDecoded int
	// decode runs on a worker. It fills the piece's decoded, and reports whether it has found nothing unusual.
	decode func(*piece[T]) bool
}

// piece is a part of the input.
type piece[T any] struct {
	raw []byte
	// memory is the capacity of raw and decoded when the piece was queued.
	memory int
	// The other fields are valid once decoding is done, and only if isDecoded is set.
	decoding  sync.WaitGroup
	isDecoded bool
	decoded   []byte
	state     T
}

// readAhead cuts an input into pieces, and decodes the next ones concurrently. Its user takes each piece in one of two
// ways: decoded, with peek and pop, or as it is, with Read. The user passes all that is unusual from Read to a serial
// decoder, which is therefore the source of every error.
type readAhead[T any] struct {
	framing[T]
	workers *Workers
	src     *bufio.Reader
	// offset is the size of the pieces so far, and err the error that has ended src.
	offset int64
	err    error
	// depth limits the length of queue. isBlocked is set if the last piece that was cut is left to Read.
	queue     []*piece[T]
	depth     int
	isBlocked bool
	// current is the piece that was taken last, and unread the part of it that Read has yet to return.
	current, spare *piece[T]
	unread         []byte
}

// reset begins to read src.
func (r *readAhead[T]) reset(src io.Reader, f framing[T], workers *Workers) {
	buffer := r.src
	if buffer == nil {
		buffer = bufio.NewReaderSize(nil, BlockSize)
	}
	buffer.Reset(src)
	depth := min(workers.limit(), 2*runtime.GOMAXPROCS(0)+2) // no core idles while the caller waits for the first piece
	*r = readAhead[T]{framing: f, workers: workers, src: buffer, depth: depth, spare: r.current}
}

// Read implements [io.Reader]. One call returns bytes of only one piece.
func (r *readAhead[T]) Read(p []byte) (int, error) {
	for len(r.unread) == 0 {
		if len(r.queue) == 0 {
			if r.err != nil {
				return 0, r.err
			}
			r.cut(r.minSize + BlockSize/2)
		}
		r.unread = r.pop().raw
	}
	n := copy(p, r.unread)
	r.unread = r.unread[n:]
	return n, nil
}

// peek returns the next piece if it is decoded, and if Read has returned all bytes before it. Otherwise it returns nil.
func (r *readAhead[T]) peek() *piece[T] {
	if len(r.unread) > 0 || r.offset < serialBytes {
		return nil
	}
	r.fill()
	if len(r.queue) == 0 {
		return nil
	}
	next := r.queue[0]
	next.decoding.Wait()
	if !next.isDecoded {
		return nil
	}
	return next
}

// pop takes the next piece, which stays valid until the following call of pop.
func (r *readAhead[T]) pop() *piece[T] {
	r.spare, r.current = r.current, r.queue[0]
	r.queue = slices.Delete(r.queue, 0, 1)
	r.current.decoding.Wait()
	return r.current
}

// fill cuts pieces and starts to decode them, until the queue is full or ends with a piece that is left to Read.
func (r *readAhead[T]) fill() {
	for r.err == nil && r.hasRoom() {
		p, isWhole := r.cut(r.maxSize)
		size, fits := r.decodedSize(p.raw)
		r.isBlocked = !isWhole || !fits || size < r.minDecoded
		if !r.isBlocked {
			p.decoded = slices.Grow(p.decoded, size)[:size]
			p.memory = cap(p.raw) + cap(p.decoded)
			decode := r.decode
			r.workers.start(&p.decoding, func() { p.isDecoded = decode(p) })
		}
	}
}

func (r *readAhead[T]) hasRoom() bool {
	memory := 0
	for _, p := range r.queue {
		memory += p.memory
	}
	isFull := len(r.queue) >= r.depth || memory >= min(r.depth*bytesPerPiece, maxQueueBytes)
	return len(r.queue) == 0 || !isFull && !r.isBlocked
}

// cut appends the next piece to the queue. isWhole is false if the piece has reached maxSize before its end.
func (r *readAhead[T]) cut(maxSize int) (p *piece[T], isWhole bool) {
	p = r.newPiece()
	for !isWhole && len(p.raw) < maxSize {
		window, err := r.src.Peek(max(r.src.Buffered(), len(r.marker)))
		from := min(max(r.minSize-len(p.raw), 0), len(window))
		end := len(window) - len(r.marker) + 1 // the rest may be the start of a marker
		if i := bytes.Index(window[from:], r.marker); i >= 0 {
			end, isWhole = from+i+r.cutAt, true
		} else if err != nil {
			end, isWhole, r.err = len(window), true, err
		}
		p.raw = append(p.raw, window[:end]...)
		_, _ = r.src.Discard(end) // the bytes are buffered
	}
	r.offset += int64(len(p.raw))
	r.queue = append(r.queue, p)
	return p, isWhole
}

// newPiece returns an empty piece. It reuses the spare one, unless most of its memory was idle.
func (r *readAhead[T]) newPiece() *piece[T] {
	p := r.spare
	r.spare = nil
	if p == nil || cap(p.raw)+cap(p.decoded) > 2*(len(p.raw)+len(p.decoded))+bytesPerPiece {
		p = new(piece[T])
		if n := len(r.queue); n > 0 { // it will be about as large as the piece before it
			p.raw = make([]byte, 0, min(len(r.queue[n-1].raw)*9/8, bytesPerPiece))
		}
		return p
	}
	p.raw, p.decoded, p.isDecoded = p.raw[:0], p.decoded[:0], false
	return p
}
