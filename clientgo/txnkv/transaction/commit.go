package transaction

import (
	"context"
	"errors"
	"math"
	"time"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/app"

	tikverr "github.com/tikv/client-go/v2/error"
	"github.com/tikv/client-go/v2/internal/convert"
)

// CommitTS returns the commit timestamp, or 0 if no write or lock was committed.
func (t *KVTxn) CommitTS() uint64 { return get(t, &t.commitTS) }

// errNoStartTS rejects a lock call or a commit of writes in a transaction that has math.MaxUint64 in place of a start
// timestamp.
var errNoStartTS = errors.New("a transaction that starts at math.MaxUint64 can only read")

// Commit commits and finishes the transaction. After an error it has taken no effect, unless the error is
// ErrResultUndetermined. If ctx has no deadline, the client's default timeout applies; a transaction of 1 MiB or more
// gets 40 s, plus a second for each MiB. A lock call in flight ends with ErrInvalidTxn.
func (t *KVTxn) Commit(ctx context.Context) error {
	final, err := t.finish()
	if err != nil {
		return err
	}
	defer t.client.OnFinish(t.startTS)
	commit, err := t.commit(ctx, final)
	set(t, &t.commitTS, uint64(commit.TS))
	t.notify(ctx, final, commit, err)
	return err
}

// commit commits a transaction that finish has marked as finished.
func (t *KVTxn) commit(ctx context.Context, final commitSettings) (tikvx.Commit, error) {
	if t.tx == nil {
		return tikvx.Commit{}, t.refused
	}
	limited := ctx
	if _, hasDeadline := ctx.Deadline(); !hasDeadline && t.tx.Size() >= 1<<20 {
		var cancel context.CancelFunc
		limited, cancel = context.WithTimeout(ctx, tikvx.DefaultTimeout+time.Duration(t.tx.Size()>>20)*time.Second)
		defer cancel()
	}
	if err := t.prepareCommit(limited, final); err != nil {
		_ = t.rollback(limited) // locks that it cannot release expire
		return tikvx.Commit{}, convert.Error(ctx, err)
	}
	commit, err := t.tx.Commit(limited)
	return commit, convert.Error(ctx, err)
}

// commitSettings are the setters' values when Commit was called.
type commitSettings struct {
	attributes              convert.Attributes
	onePhase, async, causal bool
	onCommit                func(info string, err error)
}

// finish marks the transaction as finished, cancels the lock call in flight, and waits for that call to end. Afterwards
// other goroutines can change only the setters' fields, whose values finish returns. The caller may read all other
// fields without mu.
func (t *KVTxn) finish() (commitSettings, error) {
	t.mu.Lock()
	if t.finished != nil {
		t.mu.Unlock()
		return commitSettings{}, tikverr.ErrInvalidTxn
	}
	written, call := t.measure(), t.locking
	t.finished = &written
	final := commitSettings{
		attributes: t.attributes, onePhase: t.onePhase, async: t.async, causal: t.causal, onCommit: t.onCommit,
	}
	t.mu.Unlock()
	if call != nil {
		call.cancel()
		<-call.done
	}
	return final, nil
}

// prepareCommit passes the setters' values to tx, and then the locks that were left for the commit: the optimistic
// locks and those of blind writes.
func (t *KVTxn) prepareCommit(ctx context.Context, final commitSettings) error {
	switch {
	case t.refused != nil:
		return t.refused
	case t.startTS == math.MaxUint64 && t.tx.Len() > 0:
		return errNoStartTS
	case t.writesSharedKey():
		return errSharedKeyWritten
	}
	t.label(final.attributes)
	var opts []tikvx.TxnOption
	if !final.onePhase && !final.async {
		opts = append(opts, tikvx.TwoPhaseOnly())
	}
	if final.causal {
		opts = append(opts, tikvx.CausalConsistency())
	}
	if err := t.tx.Configure(opts...); err != nil {
		return err
	}
	if err := t.passOptimisticLocks(ctx); err != nil {
		return err
	}
	return t.lockBlindWrites(ctx)
}

// passOptimisticLocks passes the optimistically locked keys to tx, so that the commit fails if one has changed since
// the start timestamp. This is left until the commit, because tx cannot become pessimistic after a call of its Lock
// method.
func (t *KVTxn) passOptimisticLocks(ctx context.Context) error {
	var keys [][]byte
	for key, kind := range t.locked {
		if kind == optimisticLock {
			keys = append(keys, []byte(key))
		}
	}
	if len(keys) == 0 {
		return nil
	}
	var at tikvx.LockOption
	if t.mirror != nil {
		at = app.LockAt(tikvx.Timestamp(t.startTS))
	}
	_, err := t.tx.Lock(ctx, keys, at)
	return err
}

// lockBlindWrites locks the written keys of a pessimistic transaction that has read nothing. Its commit then overwrites
// the versions up to forUpdateTS, as in client-go. That loses no update, because no write depends on a read.
func (t *KVTxn) lockBlindWrites(ctx context.Context) error {
	if t.forUpdateTS <= t.startTS || t.hasRead.Load() {
		return nil
	}
	var keys [][]byte
	for w, err := range t.tx.Writes(tikvx.KeysOnly()) {
		if err != nil {
			return err
		}
		if !w.Locked {
			keys = append(keys, w.Key)
		}
	}
	if len(keys) == 0 {
		return nil
	}
	_, err := t.tx.Lock(ctx, keys, app.LockAt(tikvx.Timestamp(t.forUpdateTS)))
	return err
}

// label passes the request attributes to tx. Once tx is pessimistic, it rejects new attributes and keeps its old ones.
// label ignores that error, which must not fail a commit or a lock call.
func (t *KVTxn) label(a convert.Attributes) {
	_ = t.tx.Configure(append(convert.Options[tikvx.TxnOption](a), convert.Source(t.RequestSource))...)
}

// Rollback finishes the transaction, and releases its locks. It returns ErrInvalidTxn if the transaction has finished.
// A lock call in flight ends with ErrInvalidTxn.
func (t *KVTxn) Rollback() error {
	if _, err := t.finish(); err != nil {
		return err
	}
	defer t.client.OnFinish(t.startTS)
	if t.tx == nil {
		return nil
	}
	ctx := context.Background()
	return convert.Error(ctx, t.rollback(ctx))
}

// rollback rolls tx back. As in client-go, it waits for the stores only if a lock call has succeeded; the locks that a
// failed call may have taken are released in the background.
func (t *KVTxn) rollback(ctx context.Context) error {
	ctx, release := t.client.UntilClose(ctx)
	defer release()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if t.forUpdateTS == 0 {
		cancel()
	}
	return t.tx.Rollback(ctx)
}
