package app

import (
	"context"

	"github.com/tikvx/tikvx/core/fanout"
)

// Pipelined makes a transaction flush its writes to the stores in the background while it is still running. It is for
// bulk writes of any size: at most [BufferSize] bytes are in memory, and [Limits].Txn does not apply. As in any
// transaction, the writes take effect atomically at the commit, and the transaction reads its own writes. A transaction
// that fits into the buffer commits like an ordinary transaction. [Txn.Len] and [Txn.Size] count only the writes in
// memory.
//
// Put, Insert and Delete block when the stores are slower than the application. They wait under the context of
// [Client.Begin] or [Client.Update]; when that context is done, the transaction is rolled back. A write conflict is
// detected when the writes reach the stores: the next call and all later calls return it, and Update retries the
// transaction. An Insert of an existing key is detected and returned in the same way.
//
// The stores' throughput, and the quota of the resource group if there is one, limit the flush rate. If the context has
// no deadline, the default timeout counts from the last write that a store has accepted, and excludes time spent
// waiting for request units.
//
// Flushed keys stay locked until the transaction finishes. Other transactions that write them wait or fail; reads wait
// only briefly. A pipelined transaction should therefore write keys that others do not write concurrently. It can run
// for 24 hours. The client protects it with a GC barrier meanwhile; see [Snapshot.Hold] for the requirements on PD.
//
// Scans, iterators, savepoints, statements, locks, assertions and the option [Pessimistic] cause [ErrMisuse].
func Pipelined() TxnOption { return pipelined{} }

type pipelined struct{}

func (pipelined) applyTxn(t *Txn) { t.ensureFlusher().enabled = true }

// MaxFlushes sets the maximum number of flush requests that a [Pipelined] transaction has in flight, from 1 to 128; the
// default is 128. The transaction reaches the maximum only while the stores respond quickly. A lower number leaves more
// of their capacity to other clients. Other transactions ignore the option.
func MaxFlushes(n int) TxnOption { return maxFlushes(n) }

type maxFlushes int

func (o maxFlushes) applyTxn(t *Txn) { t.ensureFlusher().workers = int(o) }

// BufferSize sets how many bytes of keys and values a [Pipelined] transaction keeps in memory. The default is 8 MiB.
// One half is flushed to the stores while the other half is filled. Other transactions ignore the option.
func BufferSize(bytes int) TxnOption { return bufferSize(bytes) }

type bufferSize int

func (o bufferSize) applyTxn(t *Txn) { t.ensureFlusher().size = int(o) }

const defaultBufferSize = 8 << 20

// ensureFlusher returns the transaction's flusher, and creates it with the default options on first use.
func (t *Txn) ensureFlusher() *flusher {
	if t.flusher == nil {
		t.flusher = &flusher{workers: fanout.MaxWorkers, size: defaultBufferSize}
	}
	return t.flusher
}

// checkPipelined validates the options of a pipelined transaction. Without [Pipelined] it drops the flusher that other
// options have created.
func (t *Txn) checkPipelined(op string) error {
	p := t.flusher
	switch {
	case p == nil:
		return nil
	case p.workers < 1 || p.workers > fanout.MaxWorkers:
		return misuse(op, "MaxFlushes", "not between 1 and 128")
	case p.size < 1:
		return misuse(op, "BufferSize", "not positive")
	case !p.enabled:
		t.flusher = nil
		return nil
	}
	if t.commitOpts.pessimistic {
		return t.checkNotPipelined(op, "Pessimistic")
	}
	return nil
}

// checkNotPipelined returns an error in a pipelined transaction, which does not support the named feature.
func (t *Txn) checkNotPipelined(op, feature string) error {
	if t.flusher == nil {
		return nil
	}
	return misuse(op, "transaction", "both Pipelined and "+feature)
}

// Flush blocks until all writes of a [Pipelined] transaction so far are on the stores. Calling it is optional: the
// transaction flushes automatically whenever half of its buffer is full, and when it commits. If ctx is done first, the
// transaction stays usable and the flush continues in the background.
func (t *Txn) Flush(ctx context.Context) (err error) {
	const op = "flush"
	defer t.snapshot.client.observe(&ctx, &err, op, 0, t.snapshot.options.cost).end(&err)
	if err := t.snapshot.client.ready(ctx, op, txnKeys); err != nil {
		return err
	}
	if t.flusher == nil {
		return misuse(op, "transaction", "Flush without Pipelined")
	}
	if err := t.enterWrite(op); err != nil {
		return err
	}
	defer t.guard.leaveWrite()
	return t.flusher.flush(ctx, op)
}

// enterKeyWrite enters the guard for a Put, Insert or Delete. In a pipelined transaction it also waits for space in the
// buffer. After success the caller must call leaveKeyWrite.
func (t *Txn) enterKeyWrite(op string) error {
	if err := t.enterWrite(op); err != nil || t.flusher == nil {
		return err
	}
	if err := t.flusher.waitForSpace(op); err != nil {
		t.guard.leaveWrite()
		return err
	}
	return nil
}

func (t *Txn) leaveKeyWrite() {
	if t.flusher != nil {
		t.flusher.maybeFlush()
	}
	t.guard.leaveWrite()
}
