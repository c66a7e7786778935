package textfile

import (
	"bytes"
	"io"
	"unicode/utf8"
)

// bufferSize is the number of bytes that one read requests from the source.
const bufferSize = 64 << 10

// maxEmptyReads is the number of consecutive reads without data or error after which a source counts as broken.
const maxEmptyReads = 100

// NewReader returns a reader of the text of src as valid UTF-8, without a BOM and without zero bytes. Line endings are
// unchanged. After the valid part of the text, Read returns an [*Error] for invalid input, or the error of src.
//
// Read reads from src only while it has no text to return, so that it can be used on a pipe or terminal.
func NewReader(src io.Reader) io.Reader {
	return &reader{src: src, buffer: make([]byte, bufferSize)}
}

// Decode converts a whole file as [NewReader] does.
func Decode(data []byte) ([]byte, error) {
	text, err := io.ReadAll(&reader{src: bytes.NewReader(data), buffer: make([]byte, min(len(data)+1, bufferSize))})
	if err != nil {
		return nil, err
	}
	return text, nil
}

type reader struct {
	src    io.Reader
	buffer []byte
	// in is the part of buffer that is not decoded yet, and out the decoded text that Read has not returned yet.
	in, out []byte
	// converted is the reused memory of out for UTF-16.
	converted []byte

	enc      Encoding
	detected bool
	// early is the number of bytes of text, 0 or 1, that were returned before the encoding was detected.
	early int
	lines lineCounter
	// err is returned once out is empty.
	err error
}

// Read implements [io.Reader].
func (r *reader) Read(p []byte) (int, error) {
	for len(r.out) == 0 && len(p) > 0 {
		if r.err != nil {
			return 0, r.err
		}
		r.fill()
		if r.detected || r.detect() {
			r.decode()
		}
	}
	n := copy(p, r.out)
	r.out = r.out[n:]
	return n, nil
}

// fill appends at least one byte to r.in, or sets r.err.
func (r *reader) fill() {
	kept := copy(r.buffer, r.in)
	for range maxEmptyReads {
		var n int
		n, r.err = r.src.Read(r.buffer[kept:])
		if r.in = r.buffer[:kept+n]; n > 0 || r.err != nil {
			return
		}
	}
	r.err = io.ErrNoProgress
}

// detect determines the encoding and drops the BOM. It returns false if it needs more input.
func (r *reader) detect() bool {
	if r.err == nil && !detectable(r.in) {
		// An ASCII byte is the same character in UTF-8 and in UTF-16LE, so an empty first line does not have to wait.
		if r.early == 0 && r.in[0] != 0 && r.in[0] < utf8.RuneSelf {
			r.out, r.early = r.in[:1], 1
		}
		return false
	}
	enc, bom := Detect(r.in)
	r.enc, r.in, r.detected = enc, r.in[bom:], true
	return true
}

// decode moves the complete characters of r.in to r.out, and sets r.err if the input is invalid.
func (r *reader) decode() {
	n, cause := 0, causeUTF32
	switch r.enc {
	case UTF8:
		n, cause = checkUTF8(r.in)
		r.out = r.in[:n]
	case UTF16LE, UTF16BE:
		r.converted, n, cause = r.enc.appendUTF16(r.converted[:0], r.in)
		r.out = r.converted
	case UTF32:
	}
	r.lines.add(r.out)
	r.in, r.out, r.early = r.in[n:], r.out[min(r.early, len(r.out)):], 0
	if cause == "" && r.err == io.EOF && len(r.in) > 0 {
		cause = causeCut
	}
	if cause != "" {
		r.err = &Error{Line: r.lines.ended + 1, Cause: cause}
	}
}

// lineCounter counts the line endings of a text that arrives in pieces.
type lineCounter struct {
	ended   int
	afterCR bool
}

func (c *lineCounter) add(text []byte) {
	if len(text) == 0 {
		return
	}
	c.ended += bytes.Count(text, []byte{'\n'})
	if crs := bytes.Count(text, []byte{'\r'}); crs > 0 {
		c.ended += crs - bytes.Count(text, []byte("\r\n"))
	}
	if c.afterCR && text[0] == '\n' {
		c.ended--
	}
	c.afterCR = text[len(text)-1] == '\r'
}
