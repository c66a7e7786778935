package textfile

import "strconv"

// Error reports input that cannot be read as text. It contains neither the input nor the name of the file.
type Error struct {
	// Line is the number of the line, counted from 1.
	Line int
	// Cause describes the defect and its remedy.
	Cause string
}

// Error implements error.
func (e *Error) Error() string { return "line " + strconv.Itoa(e.Line) + ": " + e.Cause }

const (
	causeUTF32     = "the text is in UTF-32; save it as UTF-8"
	causeZero      = "a zero byte: the file is binary, or UTF-16 without a byte-order mark; save it as UTF-8"
	causeNotUTF8   = "the text is not valid UTF-8 (Windows-1252 or another code page?); save it as UTF-8"
	causeSurrogate = "the text is not valid UTF-16: it has half of a surrogate pair"
	causeCut       = "the text ends within a character: the file is truncated, or not in UTF-8 or UTF-16"
)
