package app

import "errors"

// Outcome says whether a write took effect.
type Outcome uint8

// The outcomes of a transaction. The zero value is Unknown.
const (
	// Unknown means that the write may have taken effect, may take effect later, or may never take effect.
	Unknown Outcome = iota
	// Committed means that the transaction is committed.
	Committed
	// Aborted means that the transaction took no effect and never will.
	Aborted
)

// The outcomes of a raw write, in addition to [Unknown].
const (
	// Applied means that the write took effect.
	Applied = Committed
	// NotApplied means that the write took no effect and never will.
	NotApplied = Aborted
)

// String returns "unknown", "committed" or "aborted", also for raw writes.
func (o Outcome) String() string {
	switch o {
	case Unknown:
		return "unknown"
	case Committed:
		return "committed"
	case Aborted:
		return "aborted"
	}
	return "invalid"
}

// OutcomeOf returns the outcome of the write that returned err, or [Committed] for nil. The error may be wrapped or
// joined with others; if joined errors have different outcomes, the result is [Unknown]. An error that wraps no
// [*Error] is assumed to come from the function given to Update, whose transaction was rolled back, so the result is
// [Aborted]. Therefore always wrap errors with %w. Errors of reads are Aborted, too.
func OutcomeOf(err error) Outcome {
	switch e := err.(type) {
	case nil:
		return Committed
	case *Error:
		return e.Outcome
	case interface{ Unwrap() error }:
		if inner := e.Unwrap(); inner != nil {
			return OutcomeOf(inner)
		}
	case interface{ Unwrap() []error }:
		return joinedOutcome(e.Unwrap())
	}
	return Aborted
}

// joinedOutcome returns the outcome common to all non-nil errors, or Unknown if they differ.
func joinedOutcome(errs []error) Outcome {
	all, seen := Aborted, false
	for _, err := range errs {
		if err == nil {
			continue
		}
		one := OutcomeOf(err)
		if seen && one != all {
			return Unknown
		}
		all, seen = one, true
	}
	return all
}

// Retryable reports whether it is useful and safe to retry the transaction (from its start), raw call or read that
// returned err. This is true after a conflict or an outage ([ErrUnavailable]), provided that nothing was applied. It is
// false if the outcome is unknown, because a retry could apply the write twice.
func Retryable(err error) bool {
	var e *Error
	return errors.As(err, &e) && e.Code.transient() && OutcomeOf(err) == NotApplied
}
