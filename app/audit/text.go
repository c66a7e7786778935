package audit

import (
	"bytes"
	"regexp"
)

// Editors, shells and logs change the text of a record without changing what it says. The functions here undo that.
// None of them drops a digit or joins two numbers, so that a damaged line stays unreadable.

// trimEnd removes a line's LF or CRLF.
func trimEnd(text []byte) []byte {
	return bytes.TrimSuffix(bytes.TrimSuffix(text, []byte("\n")), []byte("\r"))
}

// normalize returns a line as a client writes it: in ASCII and lower case, with one space between words.
//
// UTF-16 is recognized line by line, because PowerShell appends it to files in other encodings. It has a zero byte
// beside each character of a record. Several in a row are data that a file system has lost, and stay.
func normalize(text []byte) []byte {
	if !bytes.Contains(text, []byte{0, 0}) {
		text = without(text, "\x00")
	}
	// The byte order marks of UTF-8 and UTF-16, and the end-of-file mark that the copy command of Windows appends.
	for _, mark := range [...]string{"\xef\xbb\xbf", "\xff\xfe", "\xfe\xff", "\x1a"} {
		text = without(text, mark)
	}
	return bytes.ToLower(bytes.Join(bytes.Fields(text), []byte(" ")))
}

func without(text []byte, part string) []byte {
	if !bytes.Contains(text, []byte(part)) {
		return text
	}
	return bytes.ReplaceAll(text, []byte(part), nil)
}

// cutZeros removes the zero bytes in which a file ends after a power loss, and reports whether there were any.
func cutZeros(text []byte) (kept []byte, found bool) {
	if kept, rest, found := bytes.Cut(text, []byte{0, 0}); found && onlyZeros(rest) {
		return kept, true
	}
	return text, false
}

func onlyZeros(text []byte) bool { return len(bytes.TrimLeft(text, "\x00\r\n")) == 0 }

var (
	// lineAtEnd matches a line of a record, whole or cut off, at the end of a text. Its first number begins with 0, as
	// timestamps do until the year 2109, and a log's decimal time does not. Only a read can have a later timestamp.
	lineAtEnd = regexp.MustCompile(`\b(r [0-9a-f]|[ogwcauxle] 0)[0-9a-f]{15}( [0-9a-f]{16})*( [0-9a-f]{1,15})?$` +
		`|\b[orgwcauxle] 0[0-9a-f]{0,14}$`)
	// remains matches what is left of a damaged line: a number, to which an escaped blank such as #011 may have added
	// digits, or the beginning of a line with pairs.
	remains = regexp.MustCompile(`(^|[^0-9a-f])[0-9a-f]{16,20}([^0-9a-f]|$)|\b[rgw] ?0[0-9a-f]{7}`)
	// logNumber matches the numbers of other programs: named ones such as span=4bf92f3577b34da6, and decimal times.
	logNumber    = regexp.MustCompile(`[g-z][a-z_]+"?[=:]"?[0-9a-f]+|\b[1-9][0-9]+\b`)
	startAfterCR = regexp.MustCompile(`\r[a-z] [0-9a-f]{16}`)
)

// hasRemains reports whether a normalized text may have a part of a record.
func hasRemains(text []byte) bool {
	return remains.Match(text) && remains.Match(logNumber.ReplaceAll(text, []byte(" ")))
}

// withoutPrefix returns the part of a log's normalized line that belongs to a record, nil if none does. A prefix that
// may have a part of a record stays, so that the line is unreadable.
func withoutPrefix(text []byte) []byte {
	if at := lineAtEnd.FindIndex(text); at != nil && !hasRemains(text[:at[0]]) {
		return text[at[0]:]
	}
	if hasRemains(text) {
		return text
	}
	return nil
}

// Prefixed is the reason of an [UnreadableLine] that [Source.Log] may make readable.
const Prefixed = "other text precedes the line of the record"

// defect says why a normalized line is unreadable.
func defect(text []byte) string {
	switch own := withoutPrefix(text); {
	case own == nil:
		return "it is not a line of a record"
	case len(own) < len(text):
		return Prefixed
	}
	return "its kind or its numbers are damaged"
}
