// Package convert translates between the errors and arguments of tikvx and those of client-go.
package convert

import (
	"context"
	"errors"

	"github.com/pingcap/kvproto/pkg/deadlock"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/ports"

	tikverr "github.com/tikv/client-go/v2/error"
)

// Error converts an error of tikvx to its counterpart in client-go. Errors that programs tell apart by == or by a type
// assertion are not wrapped. An error without a counterpart stays a tikvx error.
func Error(ctx context.Context, err error) error {
	if err == nil {
		return nil
	}
	var e *tikvx.Error
	switch {
	case errors.Is(err, tikvx.ErrNotFound):
		return tikverr.ErrNotExist
	case !errors.As(err, &e):
		return err
	case e.Outcome == tikvx.Unknown:
		return &undetermined{e}
	}
	switch e.Code {
	case tikvx.ErrConflict:
		return tikverr.NewErrWriteConflictWithArgs(uint64(e.StartTS), uint64(e.ConflictTS), uint64(e.ConflictCommitTS),
			e.Key, kvrpcpb.WriteConflict_Unknown)
	case tikvx.ErrTxnAborted:
		return &tikverr.ErrRetryable{Retryable: "TxnLockNotFound: " + e.Error()}
	case tikvx.ErrDeadlock:
		return deadlockError(e)
	case tikvx.ErrTooOld:
		tooEarly := &tikverr.ErrGCTooEarly{}
		if e.StartTS != 0 {
			tooEarly.TxnStartTS = e.StartTS.Time()
		}
		return tooEarly
	case tikvx.ErrLocked:
		return tikverr.ErrLockAcquireFailAndNoWaitSet
	case tikvx.ErrLockTimeout:
		return tikverr.ErrLockWaitTimeout
	case tikvx.ErrFinished:
		return tikverr.ErrInvalidTxn
	case tikvx.ErrTooLarge:
		return sizeError(e)
	case tikvx.ErrProtocol:
		return &caused{tikverr.ErrBodyMissing, e}
	case tikvx.ErrInternal:
		return &caused{tikverr.ErrUnknown, e}
	case tikvx.ErrCancelled:
		return &caused{context.Canceled, e}
	case tikvx.ErrUnavailable:
		return &caused{timeoutCause(ctx, e), e}
	default:
		return reword(e)
	}
}

// timeoutCause returns client-go's error for a call that has timed out. That is context.DeadlineExceeded if the
// caller's own deadline has passed, and otherwise the error for what the call was waiting for: a lock, PD, a region or
// a store.
func timeoutCause(ctx context.Context, e *tikvx.Error) error {
	_, hasDeadline := ctx.Deadline()
	switch {
	case hasDeadline && errors.Is(e, context.DeadlineExceeded):
		return context.DeadlineExceeded
	case e.Awaited.Holder != 0:
		return tikverr.ErrResolveLockTimeout
	case e.Awaited.PD != "":
		return tikverr.NewErrPDServerTimeout("pd server timeout")
	case e.Fault == ports.FaultServerIsBusy, e.Awaited.Overloaded:
		return tikverr.ErrTiKVServerBusy
	case e.Fault == ports.FaultDiskFull:
		return tikverr.ErrTiKVDiskFull
	case e.Fault != ports.FaultNone:
		return tikverr.ErrRegionUnavailable
	}
	return tikverr.ErrTiKVServerTimeout
}

func deadlockError(e *tikvx.Error) error {
	cycle := &kvrpcpb.Deadlock{LockKey: e.Key}
	for _, w := range e.WaitChain {
		if w.Waiter == e.StartTS {
			cycle.LockTs, cycle.LockKey = uint64(w.Holder), w.Key
		}
		cycle.WaitChain = append(cycle.WaitChain, &deadlock.WaitForEntry{
			Txn: uint64(w.Waiter), WaitForTxn: uint64(w.Holder), Key: w.Key, ResourceGroupTag: w.Tag,
		})
	}
	return &tikverr.ErrDeadlock{Deadlock: cycle, IsRetryable: e.CallOnly}
}

func sizeError(e *tikvx.Error) error {
	switch e.Argument {
	case "key":
		return &tikverr.ErrKeyTooLarge{KeySize: e.Size}
	case "transaction":
		return &tikverr.ErrTxnTooLarge{Size: e.Size}
	case "entry":
		return &tikverr.ErrEntryTooLarge{Size: uint64(e.Size), Limit: uint64(e.Limit)}
	}
	return e
}

// caused is a client-go error together with the tikvx error that gives its details.
type caused struct {
	cause  error
	detail *tikvx.Error
}

func (e *caused) Error() string { return e.cause.Error() + ": " + reword(e.detail).Error() }

// Cause supports errors.Cause of github.com/pkg/errors, which programs written for client-go use.
func (e *caused) Cause() error  { return e.cause }
func (e *caused) Unwrap() error { return e.cause }

// Is makes a timeout on a region error also match client-go's error for that region error.
func (e *caused) Is(target error) bool {
	return e.cause == tikverr.ErrRegionUnavailable && target == regionErrors[e.detail.Fault]
}

// regionErrors has the region errors for which client-go has errors of their own, apart from those of timeoutCause.
var regionErrors = map[ports.FaultKind]error{
	ports.FaultStaleCommand:          tikverr.ErrTiKVStaleCommand,
	ports.FaultMaxTimestampNotSynced: tikverr.ErrTiKVMaxTimestampNotSynced,
	ports.FaultDataIsNotReady:        tikverr.ErrRegionDataNotReady,
	ports.FaultRegionNotInitialized:  tikverr.ErrRegionNotInitialized,
	ports.FaultRecoveryInProgress:    tikverr.ErrRegionRecoveryInProgress,
	ports.FaultIsWitness:             tikverr.ErrIsWitness,
}

// As makes tikvx's error available to [errors.As].
func (e *caused) As(target any) bool { return errors.As(e.detail, target) }

// undetermined is the error of a write with an unknown outcome. Neither its text nor [errors.Is] reveals the underlying
// failure, because programs retry after a timeout or a conflict, and a retry could apply the write twice.
type undetermined struct{ detail *tikvx.Error }

func (*undetermined) Error() string        { return tikverr.ErrResultUndetermined.Error() }
func (*undetermined) Cause() error         { return tikverr.ErrResultUndetermined }
func (*undetermined) Is(target error) bool { return target == tikverr.ErrResultUndetermined }

// Unwrap returns an error with nothing but the outcome, for [tikvx.OutcomeOf].
func (e *undetermined) Unwrap() error {
	return &tikvx.Error{Code: tikvx.ErrUnavailable, Op: e.detail.Op, Outcome: tikvx.Unknown}
}

// As makes tikvx's error available to [errors.As] and [tikvx.TxnIDOf].
func (e *undetermined) As(target any) bool {
	to, ok := target.(**tikvx.Error)
	if ok {
		*to = e.detail
	}
	return ok
}
