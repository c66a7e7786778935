package audit

import (
	"bytes"
	"regexp"
)

// Editors, shells and logs reformat the text of a record. The functions in this file undo that. They never drop a digit
// or join two numbers, so a damaged line stays unreadable.

// trimEnd removes a line's LF or CRLF.
func trimEnd(text []byte) []byte {
	return bytes.TrimSuffix(bytes.TrimSuffix(text, []byte("\n")), []byte("\r"))
}

// normalize returns a line as a client writes it: in ASCII and lower case, with one space between words.
//
// UTF-16 is detected per line, because PowerShell appends UTF-16 to files in other encodings. In UTF-16 every character
// of a record has one zero byte, which is removed. Consecutive zero bytes mean that the file system has lost data, and
// are kept.
func normalize(text []byte) []byte {
	if !bytes.Contains(text, []byte{0, 0}) {
		text = removeAll(text, "\x00")
	}
	// The byte order marks of UTF-8 and UTF-16, and the end-of-file mark that the copy command of Windows appends.
	for _, mark := range [...]string{"\xef\xbb\xbf", "\xff\xfe", "\xfe\xff", "\x1a"} {
		text = removeAll(text, mark)
	}
	return bytes.ToLower(bytes.Join(bytes.Fields(text), []byte(" ")))
}

func removeAll(text []byte, part string) []byte {
	if !bytes.Contains(text, []byte(part)) {
		return text
	}
	return bytes.ReplaceAll(text, []byte(part), nil)
}

// cutZeros removes the trailing zero bytes that a power loss can leave in a file, and reports whether there were any.
func cutZeros(text []byte) (kept []byte, found bool) {
	if kept, rest, found := bytes.Cut(text, []byte{0, 0}); found && onlyZeros(rest) {
		return kept, true
	}
	return text, false
}

func onlyZeros(text []byte) bool { return len(bytes.TrimLeft(text, "\x00\r\n")) == 0 }

var (
	// lineAtEnd matches a complete or truncated record line at the end of a text. The line's first number must begin with
	// 0: timestamps begin with 0 until the year 2109, whereas a log's decimal time does not. Read lines are exempt,
	// because only a read can have a later timestamp.
	lineAtEnd = regexp.MustCompile(`\b(r [0-9a-f]|[ogwcauxle] 0)[0-9a-f]{15}( [0-9a-f]{16})*( [0-9a-f]{1,15})?$` +
		`|\b[orgwcauxle] 0[0-9a-f]{0,14}$`)
	// recordFragment matches a fragment of a damaged line: either the start of a line with pairs, or a number. The number
	// may have extra digits from an escaped blank, such as #011.
	recordFragment = regexp.MustCompile(`(^|[^0-9a-f])[0-9a-f]{16,20}([^0-9a-f]|$)|\b[rgw] ?0[0-9a-f]{7}`)
	// logNumber matches numbers that other programs log: named values such as span=4bf92f3577b34da6, and decimal times.
	logNumber = regexp.MustCompile(`[g-z][a-z_]+"?[=:]"?[0-9a-f]+|\b[1-9][0-9]+\b`)
)

// hasRecordFragment reports whether a normalized text may contain a part of a record.
func hasRecordFragment(text []byte) bool {
	return recordFragment.Match(text) && recordFragment.Match(logNumber.ReplaceAll(text, []byte(" ")))
}

// withoutPrefix returns the part of a normalized log line that belongs to a record, or nil if there is none. If the
// log's prefix may itself contain a part of a record, the prefix is kept, so that the line counts as unreadable.
func withoutPrefix(text []byte) []byte {
	if at := lineAtEnd.FindIndex(text); at != nil && !hasRecordFragment(text[:at[0]]) {
		return text[at[0]:]
	}
	if hasRecordFragment(text) {
		return text
	}
	return nil
}

// Prefixed is the Reason of an [UnreadableLine] that may become readable if [Source.Log] is set.
const Prefixed = "other text precedes the line of the record"

// unreadableReason returns the reason why a normalized line cannot be parsed.
func unreadableReason(text []byte) string {
	switch own := withoutPrefix(text); {
	case own == nil:
		return "it is not a line of a record"
	case len(own) < len(text):
		return Prefixed
	}
	return "its kind or its numbers are damaged"
}
