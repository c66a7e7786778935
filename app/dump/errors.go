package dump

import (
	"errors"
	"fmt"
	"strconv"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/internal/dumpfile"
	"github.com/tikvx/tikvx/internal/errscope"
)

// The errors of this package, for use with errors.Is. Errors of the cluster are those of package app.
var (
	// ErrFormat means that the input cannot be loaded. Every [*FormatError] matches it.
	ErrFormat = errscope.New("invalid input")
	// ErrIncomplete means that a dump has no last line: the dump failed, or the file was cut off.
	ErrIncomplete = dumpfile.ErrIncomplete
	// ErrChecksum means that the pairs of a dump do not match the count or the checksum in its last line, or that
	// its first and last lines name different ranges.
	ErrChecksum = dumpfile.ErrChecksum
	// ErrAmbiguous means that the pairs of a line depend on which program wrote the file. The error's text names the
	// cause, and the flag of "tikvx load" that decides. [LoadOptions] and [CSVOptions] have a field for each flag.
	ErrAmbiguous = errscope.New("the input is ambiguous")
	// ErrKind means that raw and transactional keys would be mixed, or that one kind was mistaken for the other.
	ErrKind = errscope.New("the other kind of keys")
	// ErrNotEmpty means that the cluster has other data in the range of the input. See [NotEmptyError].
	ErrNotEmpty = errscope.New("the range is not empty")
	// ErrBarrierLost means that a dump lost its GC barrier, because PD was unresponsive for minutes.
	ErrBarrierLost = errscope.New("tikvx: dump: the GC barrier was lost; repeat the dump")
)

// FormatError is a defect of the input. Its text contains no keys or values.
type FormatError struct {
	// Line is the number of the line, from 1. It is 0 if the defect concerns the whole input.
	Line int
	// Err is the cause. It may match [ErrIncomplete], [ErrChecksum], [ErrAmbiguous], [ErrKind] or [app.ErrTooLarge].
	Err error
}

// Error implements error.
func (e *FormatError) Error() string {
	if e.Line == 0 {
		return e.Err.Error()
	}
	return "line " + strconv.Itoa(e.Line) + ": " + e.Err.Error()
}

// Is makes the error match [ErrFormat].
func (e *FormatError) Is(target error) bool { return target == ErrFormat }

// Unwrap returns Err.
func (e *FormatError) Unwrap() error { return e.Err }

// formatError returns a FormatError whose cause is formatted as by fmt.Errorf.
func formatError(line int, format string, args ...any) error {
	return &FormatError{Line: line, Err: fmt.Errorf(format, args...)}
}

// NotEmptyError names a key that makes a load fail if neither Overwrite nor Replace is set. It matches [ErrNotEmpty].
type NotEmptyError struct {
	// Key exists in the cluster. It never appears in the error's text, JSON or Go syntax.
	Key []byte `json:"-"`
	// InInput is set if the input has the key with another value. Otherwise the input does not have the key.
	InInput bool
}

// Error implements error.
func (e *NotEmptyError) Error() string {
	if e.InInput {
		return ErrNotEmpty.Error() + ": a key of the input exists with another value"
	}
	return ErrNotEmpty.Error() + ": it has a key that is not in the input"
}

// String returns the error's text. Package fmt would otherwise print the key of an error that is passed by value.
func (e NotEmptyError) String() string { return e.Error() }

// GoString returns the error's text, so that %#v does not show the key.
func (e NotEmptyError) GoString() string { return e.Error() }

// Is makes the error match [ErrNotEmpty].
func (e *NotEmptyError) Is(target error) bool { return target == ErrNotEmpty }

// LoadError is the type of all errors of [Load]. [app.OutcomeOf] returns [app.NotApplied] for it if nothing was
// written, and [app.Unknown] otherwise. Only an Atomic load is one transaction, whose ID [app.TxnIDOf] then returns.
type LoadError struct {
	// Name is [LoadOptions.Name].
	Name string
	// Written is the number of pairs that the call wrote, and Deleted the number of keys that it deleted. InDoubt is
	// the number of further writes and deletes whose outcome is unknown.
	Written, Deleted, InDoubt int64
	// MayArriveLate is set if a raw write of unknown outcome can still take effect, even after another load. It then
	// undoes newer writes of its keys. A split of its region rules that out; see [Load].
	MayArriveLate bool
	// Err is the cause. Unless the load is Atomic, its outcome concerns only the batch that failed.
	Err error

	// atomic is [LoadOptions.Atomic].
	atomic bool
}

// Error implements error.
func (e *LoadError) Error() string {
	text := "tikvx: load"
	if e.Name != "" {
		text += " " + e.Name
	}
	text += ": " + dumpfile.CauseText("load", e.Err) + "; " + strconv.FormatInt(e.Written, 10)
	if e.Written == 1 {
		text += " key was written"
	} else {
		text += " keys were written"
	}
	if e.Deleted > 0 {
		text += " and " + strconv.FormatInt(e.Deleted, 10) + " deleted"
	}
	if e.InDoubt > 0 {
		text += ", and " + strconv.FormatInt(e.InDoubt, 10) + " more may have been"
	}
	if e.MayArriveLate {
		text += ", or may still be"
	}
	if e.Written+e.InDoubt > 0 && isDamage(e.Err) {
		text += "; written keys and values may be wrong"
	}
	return text
}

// isDamage reports whether err shows that the bytes of the input were changed. A dump that is cut off, or that other
// bytes follow, is not damaged.
func isDamage(err error) bool {
	return errors.Is(err, errChanged) ||
		errors.Is(err, ErrFormat) && !errors.Is(err, ErrIncomplete) && !errors.Is(err, app.ErrTooLarge) &&
			!errors.Is(err, dumpfile.ErrTrailingBytes) && !errors.Is(err, dumpfile.ErrTrailingText)
}

// Unwrap returns Err. After a partial load an [*app.Error] with the outcome Unknown precedes it, so that errors.As does
// not find the outcome or the transaction of one batch.
func (e *LoadError) Unwrap() []error {
	if e.Written+e.Deleted+e.InDoubt == 0 || e.atomic {
		return []error{e.Err}
	}
	partial := &app.Error{Code: app.ErrRejected, Op: "load", Outcome: app.Unknown, Text: "a part is written"}
	if cause, ok := errors.AsType[*app.Error](e.Err); ok {
		partial.Code = cause.Code
	}
	return []error{partial, e.Err}
}
