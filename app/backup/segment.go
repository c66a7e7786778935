package backup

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
	"github.com/tikvx/tikvx/internal/dumpfile"
	"github.com/tikvx/tikvx/internal/jsonbytes"
	"github.com/tikvx/tikvx/ports"
)

const (
	segmentMember    = "tikvx_changes"
	segmentEndMember = "tikvx_changes_end"
	// maxRowLine is the length of the longest row, whose bytes are all escaped.
	maxRowLine = jsonbytes.UnitLen*dumpfile.MaxPairSize + 1<<10
)

// rows holds encoded changes.
type rows struct {
	text  []byte
	count int64
}

// add encodes a change. A dump omits the pairs that it cannot hold, and segments must agree with it. So add skips a key
// that is empty or too long, and records a pair that is too large as a deletion.
func (r *rows) add(c *app.Change) {
	if len(c.Key) == 0 || len(c.Key) > dumpfile.MaxKeySize {
		return
	}
	r.count++
	r.text = jsonbytes.AppendMember(append(r.text, '{'), "key", c.Key)
	if c.Deleted || len(c.Key)+len(c.Value) > dumpfile.MaxPairSize {
		r.text = append(r.text, `,"deleted":true`...)
	} else {
		r.text = jsonbytes.AppendMember(append(r.text, ','), "value", c.Value)
	}
	r.text = strconv.AppendUint(append(r.text, `,"timestamp":"`...), uint64(c.CommitTS), 10)
	r.text = append(r.text, "\"}\n"...)
}

// segmentWriter writes the uncompressed text of a segment.
type segmentWriter struct {
	w     io.Writer
	hash  hash.Hash
	count int64
}

func beginSegment(w io.Writer, job string, e entry, exact bool) (*segmentWriter, error) {
	s := &segmentWriter{w: w, hash: sha256.New()}
	line := fmt.Appendf(nil, `{"%s":%d,"job":"%s","after":"%d","through":"%d","exact":%t}`+"\n",
		segmentMember, version, job, uint64(e.after), uint64(e.through), exact)
	return s, s.write(&rows{text: line})
}

func (s *segmentWriter) write(r *rows) error {
	s.count += r.count
	s.hash.Write(r.text)
	_, err := s.w.Write(r.text)
	return err
}

func (s *segmentWriter) end() error {
	_, err := fmt.Fprintf(s.w, `{"%s":true,"count":%d,"checksum":"sha256:%x"}`+"\n",
		segmentEndMember, s.count, s.hash.Sum(nil))
	return err
}

// segmentReader reads the changes of a segment.
type segmentReader struct {
	lines *bufio.Reader
	entry entry
	keys  app.KeyRange
	exact bool
	hash  hash.Hash
	count int64
	// timestamp is the commit timestamp of the last change that was returned.
	timestamp        ports.Timestamp
	line, key, value []byte
}

// openSegment returns a reader of a segment's rows. first is the segment's first line, and o is that line parsed.
func openSegment(lines *bufio.Reader, first []byte, o dumpfile.Object, e entry, keys app.KeyRange) (
	*segmentReader, error,
) {
	if err := checkVersion(o, segmentMember); err != nil {
		return nil, err
	}
	after, _ := o.Timestamp("after") // an error gives 0, which matches no valid name
	through, _ := o.Timestamp("through")
	if after != e.after || through != e.through {
		return nil, errRenamed
	}
	r := &segmentReader{
		lines: lines, entry: e, keys: keys, exact: string(o["exact"]) == "true", hash: sha256.New(), timestamp: after + 1,
	}
	r.hash.Write(first)
	return r, nil
}

// next returns the next change. A deletion has Expires set to [dumpfile.Gone]. After a valid last line, next returns
// io.EOF.
func (r *segmentReader) next() (dumpfile.Pair, error) {
	line, err := readLine(r.lines, &r.line, maxRowLine)
	if errors.Is(err, io.EOF) {
		err = errCut
	}
	if err != nil {
		return dumpfile.Pair{}, err
	}
	p, ts, ok := r.parseRow(line)
	switch {
	case !ok:
		return p, r.checkEnd(line)
	case ts < r.timestamp || ts > r.entry.through:
		return p, fmt.Errorf("line %d: the timestamp is out of order", r.count+2)
	case len(p.Key) == 0 || !p.FitsDump() || !r.keys.Contains(p.Key):
		return p, fmt.Errorf("line %d: the backup cannot have this key", r.count+2)
	}
	r.timestamp = ts
	r.count++
	r.hash.Write(line)
	return p, nil
}

// parseRow reads a row in the form of rows.add.
func (r *segmentReader) parseRow(line []byte) (p dumpfile.Pair, _ ports.Timestamp, ok bool) {
	if r.key, line, ok = dumpfile.CutMember(r.key[:0], line, `{"key`); !ok {
		return p, 0, false
	}
	p.Key = r.key
	if rest, isDelete := bytes.CutPrefix(line, []byte(`,"deleted":true`)); isDelete {
		p.Expires, line = dumpfile.Gone, rest
	} else {
		r.value, line, ok = dumpfile.CutMember(r.value[:0], line, `,"value`)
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

// checkEnd returns io.EOF if line is the valid last line, and nothing follows it.
func (r *segmentReader) checkEnd(line []byte) error {
	o, err := dumpfile.ParseObject(line)
	switch {
	case err != nil || o[segmentEndMember] == nil:
		return fmt.Errorf("line %d: not a change", r.count+2)
	case string(o["count"]) != strconv.FormatInt(r.count, 10):
		return fmt.Errorf("its last line does not count its %d changes", r.count)
	case string(o["checksum"]) != fmt.Sprintf(`"sha256:%x"`, r.hash.Sum(nil)):
		return errors.New("the checksum does not match")
	}
	if _, err := r.lines.ReadByte(); err != nil {
		return err
	}
	return errors.New("text follows its last line")
}
