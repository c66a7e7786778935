// Package tupletext reads tuples from the text that package tuplecodec prints. The command line takes keys in that
// notation, and a table's catalog names its indexes in it.
package tupletext

import (
	"bytes"
	"encoding/hex"
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/tikvx/tikvx/internal/tuplecodec"
)

// blanks may surround the elements of a tuple.
const blanks = " \t"

// tupleExample shows the notation of tuples in errors.
const tupleExample = `("order", 7, 1.5, true, b"\x00")`

// Parse decodes a key that is written as a tuple, or as a quoted string that has the key's bytes. Empty input
// is the empty key, as in all notations.
func Parse(input []byte) (key []byte, err error) {
	rest := strings.TrimSpace(string(input))
	switch {
	case rest == "":
	case rest[0] == '(':
		key, rest, err = CutTuple(rest)
	case IsQuote(rest[0]):
		key, rest, err = CutQuoted(nil, rest)
	default:
		return nil, errors.New("neither a tuple such as " + tupleExample + " nor a quoted string")
	}
	if err == nil && rest != "" {
		return nil, errors.New("text follows the end of the key")
	}
	return key, err
}

// IsTuple reports whether text is a tuple, and nothing else but white space.
func IsTuple(text []byte) bool {
	if !bytes.HasPrefix(bytes.TrimSpace(text), []byte("(")) {
		return false
	}
	_, err := Parse(text)
	return err == nil
}

// CutTuple decodes the tuple at the start of text, which begins with "(".
func CutTuple(text string) (key []byte, rest string, err error) {
	rest = text[1:]
	for n := 1; ; n++ {
		rest = strings.TrimLeft(rest, blanks)
		if after, closed := strings.CutPrefix(rest, ")"); closed {
			return key, after, nil
		}
		var e tuplecodec.Element
		if e, rest, err = cutElement(rest); err != nil {
			return nil, "", fmt.Errorf("element %d of the tuple: %w", n, err)
		}
		key = e.Append(key)
		var more bool
		rest, more = strings.CutPrefix(strings.TrimLeft(rest, blanks), ",")
		if !more && !strings.HasPrefix(rest, ")") {
			return nil, "", fmt.Errorf("a comma or ) must follow element %d of the tuple", n)
		}
	}
}

func cutElement(text string) (e tuplecodec.Element, rest string, err error) {
	switch {
	case text != "" && IsQuote(text[0]):
		data, rest, err := CutQuoted(nil, text)
		return tuplecodec.Element{Kind: tuplecodec.String, String: string(data)}, rest, err
	case len(text) > 1 && text[0] == 'b' && IsQuote(text[1]):
		data, rest, err := CutQuoted(nil, text[1:])
		return tuplecodec.Element{Kind: tuplecodec.Bytes, Bytes: data}, rest, err
	case strings.HasPrefix(text, "time("):
		instant, rest, closed := strings.Cut(text[len("time("):], ")")
		at, err := time.Parse(time.RFC3339, instant)
		if !closed || err != nil {
			return e, "", errors.New("time(…) needs a time such as 2030-12-31T23:59:59.5Z")
		}
		return tuplecodec.OfTime(at), rest, nil
	case strings.HasPrefix(text, "uuid("):
		digits, rest, closed := strings.Cut(text[len("uuid("):], ")")
		data, err := hex.DecodeString(strings.ReplaceAll(digits, "-", ""))
		if !closed || err != nil || len(data) != len(e.UUID) {
			return e, "", errors.New("uuid(…) needs 32 hexadecimal digits")
		}
		return tuplecodec.Element{Kind: tuplecodec.UUID, UUID: [16]byte(data)}, rest, nil
	}
	end := strings.IndexAny(text+",", ",)"+blanks)
	e, err = parseUnquotedElement(text[:end])
	return e, text[end:], err
}

// parseUnquotedElement decodes a boolean or a number. A number with only digits is an integer.
func parseUnquotedElement(text string) (tuplecodec.Element, error) {
	digits, negative := strings.CutPrefix(text, "-")
	switch {
	case text == "false":
		return tuplecodec.Element{Kind: tuplecodec.Bool}, nil
	case text == "true":
		return tuplecodec.Element{Kind: tuplecodec.Bool, Number: 1}, nil
	case text == "nan":
		return tuplecodec.Element{Kind: tuplecodec.Float, Number: tuplecodec.QuietNaN}, nil
	case digits != "" && strings.Trim(digits, "0123456789") == "":
		n, err := strconv.ParseUint(digits, 10, 64)
		if err != nil {
			return tuplecodec.Element{}, errors.New("the integer has more than 64 bits")
		}
		return tuplecodec.Element{Kind: tuplecodec.Integer, Negative: negative && n > 0, Number: n}, nil
	case digits == "inf", strings.ContainsAny(text, ".eE"):
		if f, err := strconv.ParseFloat(text, 64); err == nil {
			return tuplecodec.Element{Kind: tuplecodec.Float, Number: math.Float64bits(f)}, nil
		}
	}
	return tuplecodec.Element{}, errors.New(`not a "string", b"bytes", number, true, false, time(…) or uuid(…)`)
}

// CutCharacter decodes the character or escape at the start of text, and appends it to dst.
func CutCharacter(dst []byte, text string) (_ []byte, rest string, _ error) {
	r, multibyte, rest, err := strconv.UnquoteChar(text, 0)
	switch {
	case err == nil:
	case strings.HasPrefix(text, `\'`), strings.HasPrefix(text, `\"`):
		r, multibyte, rest = rune(text[1]), false, text[2:]
	default:
		return nil, "", fmt.Errorf(`invalid escape at %.4q; a backslash is written \\`, text)
	}
	if multibyte {
		return utf8.AppendRune(dst, r), rest, nil
	}
	return append(dst, byte(r)), rest, nil
}

// IsQuote reports whether c begins a quoted string.
func IsQuote(c byte) bool { return c == '"' || c == '\'' }

// CutQuoted decodes the quoted, escaped string at the start of text, and appends it to dst.
func CutQuoted(dst []byte, text string) (_ []byte, rest string, err error) {
	for rest = text[1:]; rest != ""; {
		if rest[0] == text[0] {
			return dst, rest[1:], nil
		}
		if dst, rest, err = CutCharacter(dst, rest); err != nil {
			return nil, "", err
		}
	}
	return nil, "", fmt.Errorf("the closing %c is missing", text[0])
}
