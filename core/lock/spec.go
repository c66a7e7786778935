package lock

import (
	"time"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// Purpose says for what the locks are in the way.
type Purpose uint8

// The purposes.
const (
	// Read: the caller may pass a lock as soon as it is clear what the lock's
	// transaction means to its snapshot; the client's [Cleaner] removes them.
	Read Purpose = iota
	// Write: the caller needs the locks gone.
	Write
	// Collect: the garbage collector needs the locks gone, also those of transactions that are alive, which are rolled
	// back.
	Collect
)

// Spec describes the caller for which locks are resolved.
type Spec struct {
	Purpose Purpose
	// CallerTS is the reader's timestamp, or the start of the writing transaction.
	CallerTS ports.Timestamp
	// Records: the read needs the commit records of transactions. It cannot read through the locks of committed ones,
	// which are removed first.
	Records bool
	// Lite removes only the locks that were met, however large their transaction. Point reads and flushes set it.
	Lite bool
	// KeysFirst: of a large transaction, a writer waits only for the locks that it has met, and leaves the rest of their
	// regions to the client's [Cleaner]. Readers always do.
	KeysFirst  bool
	Attributes ports.Attributes
	// Deadline is the instant at which the caller gives up.
	Deadline ports.Instant
}

// Result is what a round of resolving brought.
type Result struct {
	// Failure says why the locks could not be resolved; then Wait is 0.
	Failure sm.Failure
	// Wait is 0 when the request can be sent again at once. Otherwise a lock's transaction is alive: the caller
	// pauses for at most Wait (backoff.TxnLock for writers, backoff.TxnLockFast for readers) and then sends its
	// request again.
	Wait time.Duration
	// By is whose lock there is when Wait is not 0; of several the one that began first.
	By sm.Wait
	// Living is the number of the caller's locks whose transactions are alive.
	Living int
}

func (s *Spec) fingerprint(h *sm.Hash) {
	h.Uint(uint64(s.Purpose))
	h.TS(s.CallerTS)
	h.Bool(s.Records)
	h.Bool(s.Lite)
	h.Bool(s.KeysFirst)
	h.Attributes(&s.Attributes)
	h.Instant(s.Deadline)
}
