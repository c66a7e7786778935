package dumpfile

import (
	"bufio"
	"bytes"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"hash"
	"io"
	"slices"
	"strings"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/internal/jsonbytes"
)

// The limits of a line of JSON. A row has three members, and the first line of a dump has eight, none of them nested.
// The limits leave room for later releases.
const (
	maxMembers = 64
	maxNesting = 32
	// maxOtherBytes limits all of a line but the key and the value: names, white space and other members.
	maxOtherBytes = 2 << 20
	// sizeSlack is how far a key or pair is read beyond its limit, so that the error can name the size of a pair that
	// is only slightly too large.
	sizeSlack = 1 << 10
	// pieceSize is the unit in which a long string is collected, so that rejecting it takes no more memory than its limit.
	pieceSize = 1 << 20
)

// Object holds the members of a JSON object. The members for which holdsBytes is true are decoded, and the others are
// kept as JSON text.
type Object map[string][]byte

// holdsBytes reports whether a member is one of those that jsonbytes.AppendMember writes.
func holdsBytes(name string) bool {
	return slices.Contains([]string{"key", "value", "from", "to"}, strings.TrimSuffix(name, "_hex"))
}

var (
	// errNoObject is returned for malformed JSON. It does not wrap the error of encoding/json, which would quote the
	// input.
	errNoObject  = errors.New("not a JSON object")
	errOtherText = fmt.Errorf("the line has more than %d bytes in addition to its key and its value", maxOtherBytes)
	// errLongString is replaced by an error that names the string's limit.
	errLongString = errors.New("the string is too long")
)

// objectReader reads a line that holds one JSON object. It decodes the line as it arrives and stops at the first limit,
// whereas encoding/json holds a whole token, with its escapes, several times.
type objectReader struct {
	text *bufio.Reader
	// maxPair is the greatest size of the key with the value.
	maxPair int
	// pairBytes counts the bytes of the line's key and value so far, and otherBytes all its other bytes.
	pairBytes, otherBytes int
	// readErr is an error from reading text, other than io.EOF. If it is set, it is the true cause of any parse error.
	readErr error
	// consumed, if not nil, gets the text that the reader has consumed.
	consumed hash.Hash
}

// ParseObject reads a line that is already in memory.
func ParseObject(line []byte) (Object, error) {
	r := objectReader{text: bufio.NewReader(bytes.NewReader(line)), maxPair: len(line)}
	return r.read()
}

// read reads an object, and stops before the end of its line.
func (r *objectReader) read() (Object, error) {
	o, err := r.readMembers()
	if err == nil && !IsLineEnd(r.skipSpace()) {
		err = errors.New("text follows the JSON object; each object needs a line of its own")
		if r.accept(',') && IsLineEnd(r.skipSpace()) {
			err = errors.New("a comma follows the JSON object; remove it, because JSON Lines has no commas between lines")
		}
	}
	if r.otherBytes > maxOtherBytes {
		err = errOtherText
	}
	return o, err
}

func (r *objectReader) readMembers() (Object, error) {
	if !r.accept('{') {
		return nil, errNoObject
	}
	o := Object{}
	for !r.accept('}') {
		if len(o) > 0 && !r.accept(',') {
			return nil, errNoObject
		}
		if !r.accept('"') {
			if r.accept('}') {
				return nil, errors.New("a comma follows the last member of the JSON object; remove it")
			}
			return nil, errNoObject
		}
		name, err := r.readString(&r.otherBytes, maxOtherBytes, false)
		switch {
		case err != nil || !r.accept(':'):
			return nil, errNoObject
		case o[string(name)] != nil:
			return nil, errors.New("a member occurs twice in the JSON object; remove one")
		case len(o) == maxMembers:
			return nil, fmt.Errorf("the object has more than %d members", maxMembers)
		case holdsBytes(string(name)):
			o[string(name)], err = r.readBytes(string(name))
		default:
			o[string(name)], err = r.readOther()
		}
		if err != nil {
			return nil, err
		}
	}
	return o, nil
}

func IsLineEnd(c byte) bool { return c == '\n' || c == '\r' }

// peek returns the next byte. At the end of the text, and past maxOtherBytes, it returns LF.
func (r *objectReader) peek() byte {
	if text := r.buffered(1); len(text) > 0 && r.otherBytes <= maxOtherBytes {
		return text[0]
	}
	return '\n'
}

// buffered returns the buffered text, which has at least n bytes unless the text ends before.
func (r *objectReader) buffered(n int) []byte {
	if _, err := r.text.Peek(n); err != nil && !errors.Is(err, io.EOF) {
		r.readErr = err
	}
	text, _ := r.text.Peek(r.text.Buffered())
	return text
}

// advance drops the byte that peek has returned.
func (r *objectReader) advance() {
	r.otherBytes++
	r.discard(1)
}

// discard drops n buffered bytes.
func (r *objectReader) discard(n int) {
	if r.consumed != nil {
		text, _ := r.text.Peek(n)
		r.consumed.Write(text)
	}
	_, _ = r.text.Discard(n)
}

// skipSpace drops white space within the line, and returns the next byte.
func (r *objectReader) skipSpace() byte {
	for {
		if c := r.peek(); c != ' ' && c != '\t' {
			return c
		}
		r.advance()
	}
}

// accept skips white space. If the next byte is c, it consumes c and returns true.
func (r *objectReader) accept(c byte) bool {
	if r.skipSpace() != c {
		return false
	}
	r.advance()
	return true
}

// readBytes decodes the value of a member for which holdsBytes is true.
func (r *objectReader) readBytes(name string) ([]byte, error) {
	if c := r.skipSpace(); IsLineEnd(c) {
		return nil, errNoObject
	} else if !r.accept('"') {
		return nil, fmt.Errorf("%q is not a string", name)
	}
	subject, isHex := strings.CutSuffix(name, "_hex")
	used, limit := &r.pairBytes, r.maxPair+sizeSlack
	if subject != "key" && subject != "value" {
		used, limit = &r.otherBytes, maxOtherBytes // r.read returns errOtherText if this limit is exceeded
	}
	isKeyLimit := subject == "key" && *used+MaxKeySize+sizeSlack < limit
	if isKeyLimit {
		limit = *used + MaxKeySize + sizeSlack
	}
	b, err := r.readString(used, limit, isHex)
	switch {
	case errors.Is(err, errLongString) && isKeyLimit:
		return nil, fmt.Errorf("%w: the key has more than %d bytes", app.ErrTooLarge, MaxKeySize)
	case errors.Is(err, errLongString):
		return nil, fmt.Errorf("%w: the line is longer than the maximum size of a key and its value, limit %d",
			app.ErrTooLarge, r.maxPair)
	case err != nil && !errors.Is(err, errNoObject):
		return nil, fmt.Errorf("%q is %w", name, err)
	}
	return b, err
}

// readString decodes a string whose opening quote has been consumed. If isHex is set, it also decodes the content from
// hexadecimal. It adds the size of the result to *used, and fails with errLongString if *used exceeds limit. The result
// is not nil.
func (r *objectReader) readString(used *int, limit int, isHex bool) ([]byte, error) {
	const longestEscape = 2 * jsonbytes.UnitLen
	errDigits := func() error { return errors.New("not pairs of hexadecimal digits") }
	var pieces [][]byte
	piece, digits := []byte{}, []byte(nil)
	for need := 1; ; {
		text, before, n := r.buffered(need), len(piece), 0
		if isHex {
			var err error
			digits, n = jsonbytes.UnquotePrefix(digits, text)
			if piece, err = hex.AppendDecode(piece, digits[:len(digits)&^1]); err != nil {
				return nil, errDigits()
			}
			digits = append(digits[:0], digits[len(digits)&^1:]...)
		} else {
			piece, n = jsonbytes.UnquotePrefix(piece, text)
		}
		*used += len(piece) - before
		rest := text[n:]
		r.discard(n)
		switch {
		case *used > limit:
			return nil, errLongString
		case len(rest) > 0 && rest[0] == '"' && len(digits) > 0:
			return nil, errDigits()
		case len(rest) > 0 && rest[0] == '"':
			r.advance()
			if len(pieces) > 0 {
				piece = bytes.Join(append(pieces, piece), nil)
			}
			return piece, nil
		case len(rest) >= longestEscape || bytes.ContainsAny(rest, "\"\r\n"):
			return nil, stringError(rest)
		case len(text) < need:
			return nil, errNoObject
		case len(piece) >= pieceSize:
			pieces, piece = append(pieces, piece), make([]byte, 0, pieceSize+BlockSize)
		}
		need = len(rest) + 1
	}
}

// stringError returns the error for the invalid text at which a string has stopped.
func stringError(text []byte) error {
	if text[0] < ' ' || text[0] == '\\' && !bytes.HasPrefix(bytes.ToLower(text[:min(len(text), 3)]), []byte(`\ud`)) {
		return errNoObject
	}
	return errors.New("not valid Unicode; save the file as UTF-8")
}

// readOther returns the text of any JSON value.
func (r *objectReader) readOther() ([]byte, error) {
	var text []byte
	depth, inString, escaped := 0, false, false
	for c := r.skipSpace(); !IsLineEnd(c); c = r.peek() {
		switch {
		case escaped:
			escaped = false
		case inString:
			inString, escaped = c != '"', c == '\\'
		case c == '"':
			inString = true
		case (c == '[' || c == '{') && depth == maxNesting:
			return nil, fmt.Errorf("a member is nested more than %d levels deep", maxNesting)
		case c == '[' || c == '{':
			depth++
		case depth > 0 && (c == ']' || c == '}'):
			depth--
		case depth == 0 && (c == ',' || c == '}'):
			if !json.Valid(text) {
				return nil, errNoObject
			}
			return bytes.TrimSpace(text), nil
		}
		text = append(text, c)
		r.advance()
	}
	return nil, errNoObject
}

// skipLine drops the rest of a line that has an error.
func (r *objectReader) skipLine() {
	for !IsLineEnd(r.peek()) {
		r.advance()
	}
}

// bytes returns the member name or name_hex, of which exactly one must exist.
func (o Object) bytes(name string) ([]byte, error) {
	switch text, decoded := o[name], o[name+"_hex"]; {
	case text == nil && decoded == nil:
		return nil, fmt.Errorf(`no %s: "%[1]s" or "%[1]s_hex" is missing`, name)
	case text != nil && decoded != nil:
		return nil, fmt.Errorf(`both "%s" and "%[1]s_hex"`, name)
	case text != nil:
		return text, nil
	default:
		return decoded, nil
	}
}
