package dumpfile

import (
	"bytes"
	"compress/gzip"
	"io"
	"slices"
	"sync"

	"github.com/tikvx/tikvx/app/internal/pairsort"
)

// MemberSize is the size of the text in each gzip member but the last, if all text has come from [Writer.Write].
const MemberSize = 512 << 10

// Writer prints rows and compresses text concurrently, in pieces, and writes the pieces in order. With compression,
// each piece is a gzip member. The output depends neither on the number of workers nor on the number of cores.
type Writer struct {
	out      io.Writer
	compress bool
	workers  *Workers
	// compressors holds *gzip.Writer values, whose tables take a megabyte.
	compressors sync.Pool
	// open is the piece that is being filled, and queue has those that the workers were given.
	open  *outputPiece
	queue []*outputPiece
	err   error
}

// outputPiece is text, followed by the rows of records.
type outputPiece struct {
	text, records []byte
	// output is valid once encoding is done. It is text, or the content of zipped.
	encoding sync.WaitGroup
	output   []byte
	zipped   bytes.Buffer
}

// NewWriter returns a writer to out. Its output is complete after [Writer.Flush].
func NewWriter(out io.Writer, compress bool, workers *Workers) *Writer {
	return &Writer{out: out, compress: compress, workers: workers, open: new(outputPiece)}
}

// Reset begins another output, and keeps the compressors. The workers must be idle.
func (w *Writer) Reset(out io.Writer) {
	w.out, w.open, w.queue, w.err = out, new(outputPiece), nil, nil
}

// Write implements [io.Writer].
func (w *Writer) Write(text []byte) (n int, _ error) {
	w.open.printRecords()
	for n < len(text) && w.err == nil {
		if len(w.open.text) >= MemberSize {
			w.submit()
			w.open.text = slices.Grow(w.open.text, MemberSize)
		}
		size := min(len(text)-n, MemberSize-len(w.open.text))
		w.open.text = append(w.open.text, text[n:n+size]...)
		n += size
	}
	return n, w.err
}

// WriteRow writes the line of a pair.
func (w *Writer) WriteRow(p *Pair) error {
	size := p.Size() + recordOverhead
	if size > MemberSize { // it is spread over several pieces, so that their memory is bounded
		_, err := w.Write(AppendRow(nil, p))
		return err
	}
	if len(w.open.text)+len(w.open.records)+size > MemberSize {
		w.submit()
		w.open.records = slices.Grow(w.open.records, MemberSize)
	}
	w.open.records = pairsort.AppendRecord(w.open.records, p)
	return w.err
}

// Flush writes all pieces.
func (w *Writer) Flush() error {
	if len(w.open.text)+len(w.open.records) > 0 {
		w.submit()
	}
	for len(w.queue) > 0 {
		w.writeOldest()
	}
	return w.err
}

// submit passes the open piece to a worker, once one is free.
func (w *Writer) submit() {
	full := w.open
	if len(w.queue) < w.workers.limit() {
		w.open = new(outputPiece)
	} else {
		w.open = w.writeOldest()
	}
	w.queue = append(w.queue, full)
	w.workers.start(&full.encoding, func() { w.encode(full) })
}

// writeOldest writes the first piece of the queue, and returns it empty.
func (w *Writer) writeOldest() *outputPiece {
	p := w.queue[0]
	w.queue = slices.Delete(w.queue, 0, 1)
	p.encoding.Wait()
	if w.err == nil {
		_, w.err = w.out.Write(p.output)
	}
	p.text = p.text[:0]
	return p
}

// encode runs on a worker, and sets the piece's output.
func (w *Writer) encode(p *outputPiece) {
	p.printRecords()
	p.output = p.text
	if w.compress {
		p.zipped.Reset()
		CompressMember(&p.zipped, p.text, &w.compressors)
		p.output = p.zipped.Bytes()
	}
}

// printRecords moves the records to the end of the text, as rows.
func (p *outputPiece) printRecords() {
	p.text = slices.Grow(p.text, len(p.records)*5/4) // enough for the usual rows
	var pair Pair
	for rest := p.records; len(rest) > 0; {
		rest = pairsort.CutRecord(&pair, rest)
		p.text = AppendRow(p.text, &pair)
	}
	p.records = p.records[:0]
}

// CompressMember appends text to dst as a gzip member. A gzip file is a sequence of members (RFC 1952), so they can be
// compressed concurrently. compressors holds *gzip.Writer values for reuse.
func CompressMember(dst *bytes.Buffer, text []byte, compressors *sync.Pool) {
	z, ok := compressors.Get().(*gzip.Writer)
	if !ok {
		z, _ = gzip.NewWriterLevel(nil, gzip.BestSpeed) // the level is valid
	}
	defer compressors.Put(z)
	z.Reset(dst)
	_, _ = z.Write(text) // writes to a bytes.Buffer do not fail
	_ = z.Close()
}
