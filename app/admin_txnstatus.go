package app

import (
	"context"
	"time"

	"github.com/tikvx/tikvx/ports"
)

// TxnStatus is the state of a transaction at one moment; see [Admin.TxnStatus].
type TxnStatus struct {
	// Outcome is [Committed] or [Aborted] if the transaction has ended, and [Unknown] if it may still commit.
	Outcome Outcome
	// CommitTS is the commit timestamp of a committed transaction.
	CommitTS ports.Timestamp
	// TTL is the time until the lock on the primary key expires, unless a heartbeat extends it. It is 0 if the
	// transaction has ended. With the outcome Unknown, 0 means that the stores show no such lock: the transaction has not
	// locked its primary key yet, has ended without leaving a record there, or other transactions' shared locks on that
	// key hide its state. That status can last for good; [Client.ResolveOutcome] decides such a transaction.
	TTL time.Duration
}

// TxnStatus returns the current state of a transaction, without waiting for it to end as [Client.ResolveOutcome] does.
// If the lock on the primary key has expired, the call ends the transaction, as any read of its keys would. It aborts
// no transaction otherwise. It fails with [ErrTooOld] if GC may have removed the transaction's commit record. An error
// says nothing about the transaction, so its outcome is [Unknown].
func (a *Admin) TxnStatus(ctx context.Context, id TxnID) (_ TxnStatus, err error) {
	const op = "transaction status"
	c := a.client
	defer c.observe(&ctx, &err, op, 1, nil).end(&err)
	if err := a.checkTxnCall(ctx, op); err != nil {
		return TxnStatus{Outcome: Unknown}, withUnknownOutcome(err)
	}
	if err := c.checkTxnID(op, id); err != nil {
		return TxnStatus{Outcome: Unknown}, withUnknownOutcome(err)
	}
	o := poolsOf(c).statusChecks.Op()
	defer o.Release()
	m := &o.Machine
	m.InitOnce(id.StartTS, id.Primary, c.deadline(ctx))
	runErr := o.Run(ctx)
	ttl, undecided := m.Undecided()
	switch {
	case runErr != nil || m.Failure().Failed():
		return TxnStatus{Outcome: Unknown}, opError(ctx, op, Unknown, runErr, m.Failure())
	case undecided:
		return TxnStatus{Outcome: Unknown, TTL: ttl}, nil
	case m.CommitTS() == 0:
		return TxnStatus{Outcome: Aborted}, nil
	}
	return TxnStatus{Outcome: Committed, CommitTS: m.CommitTS()}, nil
}
