package dumpfile

import (
	"fmt"
	"strconv"

	"github.com/tikvx/tikvx/internal/errscope"
)

// Package dump exports and documents these errors.
var (
	ErrIncomplete = errscope.New("the dump is incomplete: its last line is missing")
	ErrChecksum   = errscope.New("the dump is damaged or was edited")
)

// ErrTrailingBytes means that the last line of a compressed dump was read and verified, but the file continues.
var ErrTrailingBytes = errscope.New("the dump is complete, but other bytes follow its compressed data; " +
	"remove them, or decompress it with gzip -dc")

// ErrTrailingText means that the last line of a dump was read and verified, but the text continues.
var ErrTrailingText = errscope.New("text follows the last line of the dump; load each dump by itself")

// LineError is a defect of the input in a line, or in the whole input if Line is 0.
type LineError struct {
	Line int
	Err  error
}

// Error implements error.
func (e *LineError) Error() string {
	if e.Line == 0 {
		return e.Err.Error()
	}
	return "line " + strconv.Itoa(e.Line) + ": " + e.Err.Error()
}

// Unwrap returns Err.
func (e *LineError) Unwrap() error { return e.Err }

// lineError returns a LineError whose cause is formatted as by fmt.Errorf.
func lineError(line int, format string, args ...any) error {
	return &LineError{Line: line, Err: fmt.Errorf(format, args...)}
}
