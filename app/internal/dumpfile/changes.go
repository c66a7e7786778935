package dumpfile

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"hash"
	"io"
	"strconv"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/internal/jsonbytes"
	"github.com/tikvx/tikvx/ports"
)

// This file writes and reads the rows and the last line of a backup's segment.

const changesEndMember = "tikvx_changes_end"

// ChangeWriter writes the uncompressed text of a segment. It buffers at most one block and one row.
type ChangeWriter struct {
	// Count is the number of rows so far.
	Count int64
	w     io.Writer
	hash  hash.Hash
	text  []byte
}

// NewChangeWriter returns a writer of the segment with the given first line, which it takes over.
func NewChangeWriter(w io.Writer, first []byte) *ChangeWriter {
	return &ChangeWriter{w: w, hash: sha256.New(), text: first}
}

// Add writes a change. A dump omits the pairs that it cannot hold, and segments must agree with it. So Add skips a key
// that is empty or too long, and records a pair that is too large as a deletion.
func (w *ChangeWriter) Add(c *app.Change) error {
	if len(c.Key) == 0 || len(c.Key) > MaxKeySize {
		return nil
	}
	w.Count++
	w.text = jsonbytes.AppendMember(append(w.text, '{'), "key", c.Key)
	if c.Deleted || len(c.Key)+len(c.Value) > MaxPairSize {
		w.text = append(w.text, `,"deleted":true`...)
	} else {
		w.text = jsonbytes.AppendMember(append(w.text, ','), "value", c.Value)
	}
	w.text = strconv.AppendUint(append(w.text, `,"timestamp":"`...), uint64(c.CommitTS), 10)
	w.text = append(w.text, "\"}\n"...)
	if len(w.text) < BlockSize {
		return nil
	}
	return w.flush()
}

func (w *ChangeWriter) flush() error {
	w.hash.Write(w.text)
	_, err := w.w.Write(w.text)
	w.text = w.text[:0]
	return err
}

// End writes the last line.
func (w *ChangeWriter) End() error {
	if err := w.flush(); err != nil {
		return err
	}
	_, err := fmt.Fprintf(w.w, `{"%s":true,"count":%d,"checksum":"sha256:%x"}`+"\n",
		changesEndMember, w.Count, w.hash.Sum(nil))
	return err
}

// ChangeReader reads the rows of a segment, with the same parser and the same limits as the rows of a dump.
type ChangeReader struct {
	text       *bufio.Reader
	hash       hash.Hash
	count      int
	key, value []byte
}

// NewChangeReader returns a reader of the text that follows the given first line.
func NewChangeReader(text *bufio.Reader, first []byte) *ChangeReader {
	r := &ChangeReader{text: text, hash: sha256.New()}
	r.hash.Write(first)
	return r
}

// Next returns the next change and its commit timestamp. A deletion has Expires set to [Gone]. Next returns io.EOF
// after a valid last line, and [io.ErrUnexpectedEOF] if the text ends before.
func (r *ChangeReader) Next() (p Pair, ts ports.Timestamp, err error) {
	text, _ := r.text.Peek(r.text.Buffered())
	line := text[:bytes.IndexByte(text, '\n')+1]
	p, ts, ok := r.parse(line)
	if ok {
		r.hash.Write(line)
		_, _ = r.text.Discard(len(line)) // the bytes are buffered
	} else if p, ts, err = r.readOther(); err != nil {
		return Pair{}, 0, err
	}
	r.count++
	p.Line = r.count + 1
	return p, ts, nil
}

// parse is the fast path for a whole line exactly as [ChangeWriter.Add] writes it.
func (r *ChangeReader) parse(line []byte) (p Pair, _ ports.Timestamp, ok bool) {
	if r.key, line, ok = CutMember(r.key[:0], line, `{"key`); !ok {
		return p, 0, false
	}
	p.Key = r.key
	if rest, isDelete := bytes.CutPrefix(line, []byte(`,"deleted":true`)); isDelete {
		p.Expires, line = Gone, rest
	} else {
		r.value, line, ok = CutMember(r.value[:0], line, `,"value`)
		p.Value = r.value
	}
	line, opens := bytes.CutPrefix(line, []byte(`,"timestamp":"`))
	line, closes := bytes.CutSuffix(line, []byte("\"}\n"))
	if !ok || !opens || !closes {
		return p, 0, false
	}
	ts, err := strconv.ParseUint(string(line), 10, 64)
	return p, ports.Timestamp(ts), err == nil
}

// readOther reads a line that is not wholly buffered, or that is not a row.
func (r *ChangeReader) readOther() (p Pair, ts ports.Timestamp, _ error) {
	sum := r.hash.Sum(nil)
	line := objectReader{text: r.text, maxPair: MaxPairSize, consumed: r.hash}
	o, err := line.read()
	isCut := len(line.buffered(1)) == 0
	switch {
	case line.readErr != nil:
		return p, 0, line.readErr
	case isCut:
		return p, 0, io.ErrUnexpectedEOF
	case err == nil:
		line.advance() // the end of the line
		if o[changesEndMember] != nil {
			return p, 0, r.checkEnd(o, sum)
		}
		p, ts, err = o.change()
	}
	if err != nil {
		return p, 0, &LineError{Line: r.count + 2, Err: err}
	}
	return p, ts, nil
}

// change decodes a row of a segment.
func (o Object) change() (p Pair, _ ports.Timestamp, err error) {
	if p.Key, err = o.bytes("key"); err != nil {
		return p, 0, err
	}
	if string(o["deleted"]) == "true" {
		p.Expires = Gone
	} else if p.Value, err = o.bytes("value"); err != nil {
		return p, 0, err
	}
	ts, err := o.Timestamp("timestamp")
	return p, ts, err
}

// checkEnd returns io.EOF if o is the valid last line after text with the hash sum, and nothing follows it.
func (r *ChangeReader) checkEnd(o Object, sum []byte) error {
	switch {
	case string(o["count"]) != strconv.Itoa(r.count):
		return fmt.Errorf("it has %d changes, but its last line states another count", r.count)
	case string(o["checksum"]) != fmt.Sprintf(`"sha256:%x"`, sum):
		return errors.New("the checksum does not match")
	}
	if _, err := r.text.ReadByte(); err != nil {
		return err
	}
	return errors.New("text follows its last line")
}
