package app

import (
	"github.com/tikvx/tikvx/core/buffer"
	"github.com/tikvx/tikvx/ports"
)

// engineSettings holds the transaction options for query engines, with their state. Other transactions have none. The
// state is accessed only inside the transaction's guard, by writers.
type engineSettings struct {
	// limits is set by [TxnLimits], or nil.
	limits *buffer.Limits
	// onMemory is set by [OnMemory], or nil. memory is the last figure that it was given.
	onMemory onMemory
	memory   int
	// validUntil is set by [ValidUntil], or nil. boundErr is the error that it last returned.
	validUntil validUntil
	boundErr   error
	// assertionLevel is valid if hasAssertionLevel is set by [Assertions]. lastWritten is the key of the last Put, Insert
	// or Delete of a pipelined transaction with that option.
	assertionLevel    ports.AssertionLevel
	hasAssertionLevel bool
	lastWritten       []byte
}

func (t *Txn) ensureEngine() *engineSettings {
	if t.engine == nil {
		t.engine = new(engineSettings)
	}
	return t.engine
}

// check validates the options. e may be nil.
func (e *engineSettings) check(op string) error {
	switch {
	case e == nil:
	case e.assertionLevel > ports.AssertionsStrict:
		return misuse(op, "Assertions", "unknown level")
	case e.limits == nil:
	case min(e.limits.Key, e.limits.Entry, e.limits.Total) < 0:
		return misuse(op, "TxnLimits", "negative")
	case e.limits.Key > buffer.MaxKeySize:
		return tooLarge(op, "TxnLimits", e.limits.Key, buffer.MaxKeySize)
	}
	return nil
}
