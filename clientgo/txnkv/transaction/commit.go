package transaction

import (
	"context"
	"errors"
	"math"
	"time"

	"github.com/tikvx/tikvx"

	tikverr "github.com/tikv/client-go/v2/error"
	"github.com/tikv/client-go/v2/internal/convert"
)

// CommitTS returns the commit timestamp, or 0 if no write or lock was committed.
func (t *KVTxn) CommitTS() uint64 { return get(t, &t.commitTS) }

// errNoStartTS rejects a lock or a commit of writes without a start timestamp.
var errNoStartTS = errors.New("a transaction that starts at math.MaxUint64 can only read")

// Commit commits and finishes the transaction. After an error it has taken no effect, unless the error is
// ErrResultUndetermined. Without a deadline, the commit may take the client's default timeout, or if it is large 40 s
// and a second more for each MiB.
func (t *KVTxn) Commit(ctx context.Context) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.finished {
		return tikverr.ErrInvalidTxn
	}
	if t.finish(); t.tx == nil {
		return t.refused
	}
	if t.refused != nil {
		_ = t.tx.Rollback(ctx) // locks that it cannot release expire
		return t.refused
	}
	if err := t.configureCommit(); err != nil {
		return errors.Join(err, t.tx.Rollback(ctx))
	}
	limited := ctx
	if _, hasDeadline := ctx.Deadline(); !hasDeadline && t.tx.Size() >= 1<<20 {
		var cancel context.CancelFunc
		limited, cancel = context.WithTimeout(ctx, tikvx.DefaultTimeout+time.Duration(t.tx.Size()>>20)*time.Second)
		defer cancel()
	}
	t.lockBlindWrites(limited)
	commit, err := t.tx.Commit(limited)
	t.commitTS = uint64(commit.TS)
	return convert.Error(ctx, err)
}

// finish marks the transaction as finished. The caller holds mu.
func (t *KVTxn) finish() { t.finished, t.dirty = true, t.tx != nil && !t.tx.ReadOnly() }

// configureCommit passes the setters' values to tx. The caller holds mu.
func (t *KVTxn) configureCommit() error {
	if t.startTS == math.MaxUint64 && t.dirty {
		return errNoStartTS
	}
	var opts []tikvx.TxnOption
	if t.locked == nil { // otherwise the first lock call has passed them
		opts = convert.Options[tikvx.TxnOption](t.attributes)
	}
	if !t.onePhase && !t.async {
		opts = append(opts, tikvx.TwoPhaseOnly())
	}
	if t.causal {
		opts = append(opts, tikvx.CausalConsistency())
	}
	return t.tx.Configure(opts...)
}

// Rollback finishes the transaction, and releases its locks. It returns ErrInvalidTxn if the transaction has finished.
func (t *KVTxn) Rollback() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.finished {
		return tikverr.ErrInvalidTxn
	}
	if t.finish(); t.tx == nil {
		return nil
	}
	ctx := context.Background()
	return convert.Error(ctx, t.tx.Rollback(ctx))
}
