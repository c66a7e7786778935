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

var (
	// lineStart matches a kind and its first number, also one with a space in it.
	lineStart    = regexp.MustCompile(`\b[a-z] [0-9a-f ]{16}`)
	startAfterCR = regexp.MustCompile(`\r[a-z] [0-9a-f]{16}`)
	anyNumber    = regexp.MustCompile(`(^| )[0-9a-f]{16}( |$)`)
)

// withoutPrefix returns the part of a log's normalized line that belongs to a record, nil if none does.
func withoutPrefix(text []byte) []byte {
	if at := lineStart.FindIndex(text); at != nil {
		return text[at[0]:]
	}
	if anyNumber.Match(text) {
		return text
	}
	return nil
}

// Prefixed is the reason of an [UnreadableLine] that [Source.Log] may make readable.
const Prefixed = "other text precedes the line of the record"

// defect says why a normalized line is unreadable.
func defect(text []byte) string {
	switch at := lineStart.FindIndex(text); {
	case at != nil && at[0] > 0:
		return Prefixed
	case at != nil || anyNumber.Match(text):
		return "its kind or its numbers are damaged"
	}
	return "it is not a line of a record"
}
