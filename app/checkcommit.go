package app

import (
	"context"

	"github.com/tikvx/tikvx/app/drive"
	"github.com/tikvx/tikvx/core/txn"
	"github.com/tikvx/tikvx/ports"
)

// CheckCommitTS calls ok with the timestamp at which a transaction is about to commit. If ok returns false, the
// transaction is aborted with [ErrAssertion], and [Client.Update] does not retry it. The option is for data that is
// valid only until a certain time, such as a lease. ok may be called more than once. It must return quickly, because no
// heartbeats are sent meanwhile. If ok panics, the transaction is aborted and the panic continues.
//
// The stores choose the timestamp of a fast commit, so a transaction with this option always uses two-phase commit. The
// option works the same way in a [Pessimistic] transaction. A transaction without writes has no commit timestamp.
func CheckCommitTS(ok func(ports.Timestamp) bool) TxnOption { return checkCommitTS(ok) }

type checkCommitTS func(ports.Timestamp) bool

func (o checkCommitTS) applyTxn(t *Txn) { t.commitOpts.checkTS = o }

// driveCommit runs the commit machine until it has a result, and passes each commit_ts to the callback of
// [CheckCommitTS].
func driveCommit(ctx context.Context, t *Txn, o *drive.Op[txn.Commit]) error {
	runErr := o.Run(ctx)
	for runErr == nil {
		ts, pending := o.Machine.Asks()
		if !pending {
			return nil
		}
		runErr = approveCommitTS(ctx, t, o, ts)
	}
	return runErr
}

// approveCommitTS calls the callback of [CheckCommitTS], and resumes the commit machine with its result. A panic counts
// as a rejection.
func approveCommitTS(ctx context.Context, t *Txn, o *drive.Op[txn.Commit], ts ports.Timestamp) (runErr error) {
	ok, returned := false, false
	defer func() {
		o.Machine.Allow(ok)
		runErr = o.Resume(ctx)
		if !returned {
			o.Release()
			t.guard.finish(Aborted)
		}
	}()
	ok = t.commitOpts.checkTS(ts)
	returned = true
	return nil
}
