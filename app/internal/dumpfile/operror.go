package dumpfile

import "strings"

// WithOp wraps err in an error whose text begins with "tikvx: " and the name of the operation.
func WithOp(op string, err error) error { return &opError{op: op, err: err} }

type opError struct {
	op  string
	err error
}

// Error implements error.
func (e *opError) Error() string { return "tikvx: " + e.op + ": " + CauseText(e.op, e.err) }

// Unwrap returns the cause.
func (e *opError) Unwrap() error { return e.err }

// CauseText returns the text of err for a message that already names the library and the operation op. It removes both
// names from err and from the errors that err wraps.
func CauseText(op string, err error) string {
	const separator, library = ": ", ": tikvx: "
	text := strings.ReplaceAll(separator+err.Error(), library+op+separator, separator)
	return strings.ReplaceAll(text, library, separator)[len(separator):]
}
