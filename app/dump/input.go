package dump

import (
	"bufio"
	"bytes"
	"compress/flate"
	"compress/gzip"
	"context"
	"errors"
	"io"
	"io/fs"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/internal/textfile"
)

// input is the source of a load in any format. It rejects the pairs that its rules do not allow.
type input struct {
	src source
	// header is nil unless the input is a dump that was not edited.
	header *Header
	raw    bool
	pairRules
	// selected is the range of the pairs that are returned, and outside the number of other pairs so far.
	selected app.KeyRange
	outside  int64
	// longestKey and largestPair describe the pairs so far, and lastExpiry is their latest time of expiry.
	longestKey, largestPair extreme
	lastExpiry              int64
	// ambiguities is complete once the input has been read.
	ambiguities ambiguities
}

// extreme describes the pair that is greatest by some measure.
type extreme struct{ measure, size, line int }

// offer considers a pair, for which a warning would name size.
func (e *extreme) offer(measure, size, line int) {
	if measure > e.measure {
		*e = extreme{measure: measure, size: size, line: line}
	}
}

// pairRules say which pairs a load accepts.
type pairRules struct {
	limits                app.Limits
	emptyKey, emptyValues bool
	// asksOfEmpty is set if an empty field is loaded although the caller has not stated that it is no NULL.
	asksOfEmpty bool
}

// rulesFunc returns the rules for a kind of keys, in a dump or in other input.
type rulesFunc func(raw, isDump bool) pairRules

// maxBlankBytes limits consecutive empty lines and rows. A spreadsheet may write a million rows of separators.
const maxBlankBytes = 64 << 20

// blankError returns the error for more than maxBlankBytes of empty lines, which begin in the given line.
func blankError(line int) error {
	return formatError(line, "more than %d bytes of empty lines follow", maxBlankBytes)
}

// bom is the byte-order mark, which a file that was appended to another has at the start of a line.
const bom = "\ufeff"

// maxHeadBytes limits the search for the first line. The longest first line of a dump fits, even in UTF-16.
const maxHeadBytes = 2 << 20

// openInput recognizes the compression and the format of r.
func openInput(r io.Reader, opts *LoadOptions, rules rulesFunc) (*input, error) {
	file, err := decompress(r)
	if err != nil {
		return nil, inputError(err)
	}
	var head bytes.Buffer
	lines := textfile.NewScanner(io.TeeReader(io.LimitReader(file, maxHeadBytes), &head), 2*maxHeadBytes)
	first := firstLine(lines)
	switch {
	case first != nil:
	case head.Len() == maxHeadBytes:
		first = []byte("{") // the limit has cut a long row within a character
	case lines.Err() != nil:
		return nil, inputError(lines.Err())
	case opts.CSV.Verbatim && head.Len() > 0:
		first = []byte(" ") // white space may be data
	default:
		return nil, formatError(0, "the input is empty")
	}
	in := &input{raw: opts.Raw, selected: opts.Range}
	if o, err := parseObject(first); err == nil && o[headerMember] != nil {
		if in.header, err = parseHeader(o); err != nil {
			return nil, &FormatError{Line: lines.Line(), Err: err}
		}
		if in.raw = in.header.Raw; opts.Raw && !in.raw {
			return nil, formatError(lines.Line(), "%w: the dump has transactional keys, not raw keys", ErrKind)
		}
	}
	if opts.Edited && in.header == nil {
		return nil, formatError(0, "the input lacks the first line of a dump, which an edited dump must keep")
	}
	in.pairRules = rules(in.raw, in.header != nil)
	file = io.MultiReader(&head, file)
	if in.header == nil && isCSV(first, &opts.CSV) {
		in.src, err = openCSV(file, &opts.CSV, in.pairRules, in.maxPair(), &in.ambiguities)
		return in, inputError(err)
	}
	maxPair := in.maxPair()
	if in.header != nil && !isWhole(in.selected) {
		maxPair = maxPairSize // the limits do not apply to pairs that are not loaded
	}
	in.src, err = openJSON(file, in.header, opts.Edited, maxPair)
	if opts.Edited {
		in.header = nil
	}
	return in, inputError(err)
}

// firstLine returns the first line that is not blank, without surrounding white space, or nil.
func firstLine(lines *textfile.Scanner) []byte {
	for lines.Scan() {
		if line := bytes.Trim(lines.Bytes(), " \t"); len(line) > 0 {
			return line
		}
	}
	return nil
}

// decompress recognizes gzip by its first two bytes, with which no text begins.
func decompress(r io.Reader) (io.Reader, error) {
	buffered := bufio.NewReaderSize(r, blockSize)
	switch magic, err := buffered.Peek(2); {
	case string(magic) == "\x1f\x8b":
		return gzip.NewReader(buffered)
	case errors.Is(err, io.EOF):
		return bytes.NewReader(magic), nil
	default:
		return buffered, err
	}
}

// inputError converts the errors of decompression and text decoding into a FormatError.
func inputError(err error) error {
	var text *textfile.Error
	switch {
	case errors.As(err, new(*FormatError)):
	case errors.As(err, &text):
		return &FormatError{Line: text.Line, Err: errors.New(text.Cause)}
	case errors.Is(err, io.ErrUnexpectedEOF):
		return formatError(0, "%w (%w)", ErrIncomplete, err)
	case errors.Is(err, gzip.ErrHeader), errors.Is(err, gzip.ErrChecksum), errors.As(err, new(flate.CorruptInputError)):
		return formatError(0, "the compressed data is damaged: %w", err)
	}
	return err
}

// maxPair returns the greatest size of a key with its value.
func (in *input) maxPair() int {
	if in.raw {
		return in.limits.Key + min(in.limits.Value, maxPairSize)
	}
	return min(in.limits.Entry, in.limits.Txn, maxPairSize)
}

func (in *input) next() (pair, error) {
	p, err := in.src.next()
	for err == nil && !in.selected.Contains(p.key) && (len(p.key) > 0 || in.emptyKey) {
		in.outside++
		p, err = in.src.next()
	}
	switch {
	case err != nil:
		return pair{}, inputError(err)
	case len(p.key) == 0 && !in.emptyKey:
		err = formatError(p.line, "the key is empty")
	case len(p.key) > in.limits.Key:
		err = tooLarge(p.line, "key", len(p.key), in.limits.Key)
	case in.raw && len(p.value) > in.limits.Value:
		err = tooLarge(p.line, "value", len(p.value), in.limits.Value)
	case p.size() > in.maxPair():
		err = tooLarge(p.line, "key with its value", p.size(), in.maxPair())
	case len(p.value) == 0 && !in.emptyValues:
		err = formatError(p.line, "the value is empty; WithEmptyValues allows that for a transactional key")
	case !in.raw && p.expires != 0:
		err = formatError(p.line, "%w: only a raw key can expire", ErrKind)
	default:
		in.longestKey.offer(len(p.key), len(p.key), p.line)
		in.largestPair.offer(entrySize(&p), p.size(), p.line)
		in.lastExpiry = max(in.lastExpiry, p.expires)
	}
	return p, err
}

func tooLarge(line int, subject string, size, limit int) error {
	return formatError(line, "%w: the %s has %d bytes, limit %d", app.ErrTooLarge, subject, size, limit)
}

// cancellableReader fails once ctx is done, so that a load also ends while it reads text that yields no pairs.
type cancellableReader struct {
	ctx context.Context
	r   io.Reader
}

// Read implements [io.Reader].
func (c cancellableReader) Read(p []byte) (int, error) {
	if err := contextError(c.ctx, "load"); err != nil {
		return 0, err
	}
	return c.r.Read(p)
}

// rewinder returns a function that moves r back to its current offset, or nil if r can be read only once.
func rewinder(r io.Reader) func() error {
	if file, ok := r.(interface{ Stat() (fs.FileInfo, error) }); ok {
		if info, err := file.Stat(); err != nil || !info.Mode().IsRegular() {
			return nil // seeking succeeds on some devices, and on pipes of Windows, but has no effect
		}
	}
	seeker, ok := r.(io.Seeker)
	if !ok {
		return nil
	}
	start, err := seeker.Seek(0, io.SeekCurrent)
	if err != nil {
		return nil
	}
	return func() error {
		_, err := seeker.Seek(start, io.SeekStart)
		return err
	}
}
