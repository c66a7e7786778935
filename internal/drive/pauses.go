package drive

import (
	"time"

	"github.com/tikvx/tikvx/core/backoff"
	"github.com/tikvx/tikvx/core/limit"
	"github.com/tikvx/tikvx/core/sm"
)

// Pauses is the time that calls have spent in backoffs and other client-side waits, by cause.
type Pauses struct {
	// Locks is the time spent waiting for other transactions' locks, and for transactions whose outcome was still
	// undecided.
	Locks time.Duration
	// Regions is the backoff time for regions that had no leader or were being moved, split, merged or recovered. Stores
	// is the backoff time for stores that were busy, full or unresponsive, plus the time spent waiting at the client's
	// limit of requests in flight to a store.
	Regions, Stores time.Duration
	// PD is the backoff time before requests to PD were retried. The wait for their responses is not a pause.
	PD time.Duration
	// Txns is the backoff time before a transaction was retried after a conflict, plus the time spent waiting for other
	// transactions of the same client.
	Txns time.Duration
	// Tokens is the time spent waiting for the resource group's tokens.
	Tokens time.Duration
	// Admission is the time spent waiting for hooks that admit requests.
	Admission time.Duration
	// Other is the remaining time, such as waiting for the flushes of a pipelined transaction.
	Other time.Duration
}

// Add adds o to p.
func (p *Pauses) Add(o *Pauses) {
	p.Locks += o.Locks
	p.Regions += o.Regions
	p.Stores += o.Stores
	p.PD += o.PD
	p.Txns += o.Txns
	p.Tokens += o.Tokens
	p.Admission += o.Admission
	p.Other += o.Other
}

// Less returns p minus part.
func (p Pauses) Less(part *Pauses) Pauses {
	return Pauses{
		Locks: p.Locks - part.Locks, Regions: p.Regions - part.Regions, Stores: p.Stores - part.Stores, PD: p.PD - part.PD,
		Txns: p.Txns - part.Txns, Tokens: p.Tokens - part.Tokens, Admission: p.Admission - part.Admission,
		Other: p.Other - part.Other,
	}
}

// fieldFor returns the field that accumulates the waits with the given reason.
func (p *Pauses) fieldFor(reason string) *time.Duration {
	switch reason {
	case "txnRetry", "txnTurn", "batch":
		return &p.Txns
	case sm.PauseAdmission:
		return &p.Admission
	case "tokens":
		return &p.Tokens
	case limit.SlotPause:
		return &p.Stores
	case "undecided", "outcomeUnknown":
		return &p.Locks
	}
	for kind := range backoff.Kind(backoff.Kinds) {
		if kind.String() == reason {
			return p.fieldForKind(kind)
		}
	}
	return &p.Other
}

func (p *Pauses) fieldForKind(kind backoff.Kind) *time.Duration {
	switch x := kind; {
	case x == backoff.TxnLock, x == backoff.TxnLockFast, x == backoff.TxnNotFound:
		return &p.Locks
	case x == backoff.PDRPC, x == backoff.CommitTSLag:
		return &p.PD
	case x == backoff.TiKVRPC, x == backoff.ServerBusy, x == backoff.DiskFull:
		return &p.Stores
	}
	return &p.Regions
}
