package lease

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// fencedCall is [Lease.Update] or commitByHand.
type fencedCall func(*Lease, context.Context, func(context.Context, *app.Txn) error, ...app.TxnOption) error

// forEachFencedCall runs a test with Update and with Begin.
func forEachFencedCall(t *testing.T, test func(*testing.T, fencedCall)) {
	t.Run("Update", func(t *testing.T) { test(t, (*Lease).Update) })
	t.Run("Begin", func(t *testing.T) { test(t, commitByHand) })
}

// txnKind is a way to run a transaction. write wraps its only write of dataKey, and may be nil.
type txnKind struct {
	opts  []app.TxnOption
	write func(ctx context.Context, tx *app.Txn, put func() error) error
}

func txnKinds() map[string]txnKind {
	with := func(opts ...app.TxnOption) []app.TxnOption { return opts }
	return map[string]txnKind{
		"optimistic":               {},
		"serializable":             {opts: with(app.Serializable())},
		"pessimistic serializable": {opts: with(app.Pessimistic(), app.Serializable())},
		"causal":                   {opts: with(app.CausalConsistency())},
		"checked":                  {opts: with(app.CheckCommitTS(func(ports.Timestamp) bool { return true }))},
		"locked": {with(app.Pessimistic()), func(ctx context.Context, tx *app.Txn, put func() error) error {
			return errors.Join(errorOf(tx.Lock(ctx, [][]byte{[]byte(dataKey)})), put())
		}},
		"statement": {with(app.Pessimistic()), func(ctx context.Context, tx *app.Txn, put func() error) error {
			return tx.Statement(ctx, func(context.Context) error { return put() })
		}},
		"savepoint": {nil, func(_ context.Context, tx *app.Txn, put func() error) error {
			sp := tx.Savepoint()
			return errors.Join(tx.Delete([]byte(leaseKey)), sp.Rollback(), put())
		}},
		"configured": {nil, func(_ context.Context, tx *app.Txn, put func() error) error {
			return errors.Join(tx.Configure(app.Pessimistic(), app.CausalConsistency()), put())
		}},
		"flushed": {with(app.Pipelined()), func(ctx context.Context, tx *app.Txn, put func() error) error {
			return errors.Join(put(), tx.Flush(ctx))
		}},
	}
}

// update runs a fenced transaction of this kind, which calls beforeCommit after its write.
func (k txnKind) update(w *world, call fencedCall, l *Lease, beforeCommit func()) error {
	return call(l, w.ctx, func(ctx context.Context, tx *app.Txn) (err error) {
		put := func() error { return writeToken(l)(ctx, tx) }
		if k.write == nil {
			err = put()
		} else {
			err = k.write(ctx, tx, put)
		}
		w.NoErr(err)
		beforeCommit()
		return nil
	}, k.opts...)
}

func TestEveryKindOfTransactionIsFenced(t *testing.T) { forEachFencedCall(t, testEveryKindIsFenced) }

func testEveryKindIsFenced(t *testing.T, call fencedCall) {
	for name, kind := range txnKinds() {
		t.Run(name, func(t *testing.T) {
			runBoth(t, func(w *world) {
				l := w.acquire(w.ada)
				w.NoErr(kind.update(w, call, l, func() { time.Sleep(pastTTL) }))
				for cause, end := range []func(){
					func() { w.release(l) },
					func() {
						w.stepClock(pastTTL)
						w.NoErr(errorOf(w.snapshot().Exists(w.ctx, []byte("x")))) // raises max_ts, for a causal commit
					},
				} {
					err := kind.update(w, call, l, end)
					require.ErrorIs(w, err, []error{ErrReleased, ErrLost}[cause])
					require.Equal(w, app.Aborted, app.OutcomeOf(err))
					w.release(l)
					l = w.acquire(w.ada)
				}
				w.release(l)
				w.readData()
				require.Len(w, w.versions(dataKey), 1)
			})
		})
	}
}

func TestCommitAfterTheExpiryNeedsARenewal(t *testing.T) {
	runBoth(t, func(w *world) {
		l := w.acquire(w.ada)
		w.NoErr(l.Update(w.ctx, writeToken(l), app.CommitAfter(later(l.Token(), pastTTL))))
		w.Script("lose-request verb=Get client=ada times=1000")
		err := l.Update(w.ctx, writeToken(l), app.CommitAfter(later(w.snapshot().TS(), pastTTL)))
		require.ErrorIs(w, err, ErrLost)
		require.Equal(w, app.Aborted, app.OutcomeOf(err))
	})
}

// Without its record the holder would go on writing beside a successor.
func TestFencedTransactionMayNotWriteItsOwnLease(t *testing.T) {
	run(t, func(w *world) {
		l, key := w.acquire(w.ada), []byte(leaseKey)
		for _, write := range []func(context.Context, *app.Txn) error{
			func(_ context.Context, tx *app.Txn) error { return tx.Put(key, []byte("data")) },
			func(_ context.Context, tx *app.Txn) error { return tx.Delete(key) },
			func(ctx context.Context, tx *app.Txn) error { return tx.DeleteRange(ctx, app.AllKeys()) },
		} {
			for _, opt := range []app.TxnOption{nil, app.Pessimistic(), app.Pipelined()} {
				require.ErrorIs(w, l.Update(w.ctx, write, opt), app.ErrMisuse)
			}
		}
		w.NoErr(l.Update(w.ctx, func(ctx context.Context, tx *app.Txn) error {
			return errors.Join(errorOf(tx.Get(ctx, key)), writeToken(l)(ctx, tx))
		}))
		w.release(l)
	})
}

func TestReleaseBesideRunningTransactions(t *testing.T) {
	for delay := range 4 {
		runBoth(t, func(w *world) {
			first := w.acquire(w.ada)
			for i := range 3 {
				w.Go(fmt.Sprint("writer", i), func(ctx context.Context) (err error) {
					for err == nil {
						err = first.Update(ctx, writeToken(first))
					}
					require.ErrorIs(w, err, ErrReleased)
					return first.Release(ctx)
				})
			}
			time.Sleep(time.Duration(delay) * 1500 * time.Microsecond)
			w.release(first)
			second := w.acquire(w.bob)
			w.NoErr(second.Update(w.ctx, writeToken(second)))
			w.Wait()
			w.NoErr(errorOf(w.holder()))
			w.release(second)
		})
	}
}
