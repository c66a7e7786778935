package app

import (
	"context"

	"github.com/tikvx/tikvx/core/fanout"
)

// Pipelined sends what a transaction writes to the stores in the background, while the transaction still runs. It is
// for loads of any size: no more than [BufferSize] is in memory, and [Limits].Txn does not apply. The writes take
// effect together when the transaction commits, as always, and it reads its own writes. A transaction that fits into
// the buffer is committed like any other. [Txn.Len] and [Txn.Size] count only what is in memory.
//
// Put, Insert and Delete wait when the stores are slower than the program. They do so under the context of
// [Client.Begin] or [Client.Update], and when that ends, the transaction is rolled back. A conflict is found when the
// writes reach the stores: the next call returns it, and all calls after that, and Update runs the transaction again.
// The same goes for a key that was to be inserted and exists.
//
// A load goes at the pace of the stores, and in a resource group at that of the quota. Without a deadline of the
// context, the default timeout counts from the last write that a store has accepted, and not while the load waits for
// request units.
//
// The keys are locked from then on until the transaction ends. Other transactions that write them wait or fail; reads
// do not wait for long. So a load should have keys that others do not write at the same time. It can run for 24 hours.
// The client keeps the garbage collector away from it meanwhile; see [Snapshot.Hold] for what PD must offer.
//
// Scans, iterators, savepoints, statements, locks and assertions are [ErrMisuse], and so is [Pessimistic].
func Pipelined() TxnOption { return pipelined{} }

type pipelined struct{}

func (pipelined) applyTxn(t *Txn) { t.pipelined().on = true }

// MaxFlushes sets how many requests a [Pipelined] transaction has under way at most: at least 1, and up to 128, which
// is the default. It has that many only while the stores answer quickly. A lower number leaves more of their capacity
// to others. Other transactions ignore it.
func MaxFlushes(n int) TxnOption { return maxFlushes(n) }

type maxFlushes int

func (o maxFlushes) applyTxn(t *Txn) { t.pipelined().workers = int(o) }

// BufferSize sets how many bytes of keys and values a [Pipelined] transaction keeps in memory. The default is 8 MiB.
// Half of it is sent to the stores while the other half is filled. Other transactions ignore it.
func BufferSize(bytes int) TxnOption { return bufferSize(bytes) }

type bufferSize int

func (o bufferSize) applyTxn(t *Txn) { t.pipelined().size = int(o) }

const defaultBufferSize = 8 << 20

// pipelined returns the options of a pipelined transaction.
func (t *Txn) pipelined() *pipeline {
	if t.pipe == nil {
		t.pipe = &pipeline{workers: fanout.MaxWorkers, size: defaultBufferSize}
	}
	return t.pipe
}

// checkPipelined returns what is wrong with the options of a pipelined transaction, and forgets those of others.
func (t *Txn) checkPipelined(op string) error {
	p := t.pipe
	switch {
	case p == nil:
		return nil
	case p.workers < 1 || p.workers > fanout.MaxWorkers:
		return misuse(op, "MaxFlushes", "not between 1 and 128")
	case p.size < 1:
		return misuse(op, "BufferSize", "not positive")
	case !p.on:
		t.pipe = nil
		return nil
	}
	if t.commits.pessimistic {
		return t.unpipelined(op, "Pessimistic")
	}
	return nil
}

// unpipelined refuses what a pipelined transaction cannot do.
func (t *Txn) unpipelined(op, what string) error {
	if t.pipe == nil {
		return nil
	}
	return misuse(op, "transaction", "both Pipelined and "+what)
}

// Flush returns when everything that a [Pipelined] transaction has written so far is on the stores. It need not be
// called: the transaction does that by itself whenever half of its buffer is full, and when it commits. An error of ctx
// leaves the transaction as it is, and the writes go on to the stores.
func (t *Txn) Flush(ctx context.Context) (err error) {
	const op = "flush"
	defer t.snapshot.client.observe(&ctx, &err, op, 0, t.snapshot.options.cost).end(&err)
	if err := t.snapshot.client.ready(ctx, op, txnKeys); err != nil {
		return err
	}
	if t.pipe == nil {
		return misuse(op, "transaction", "Flush without Pipelined")
	}
	if err := t.enter(op); err != nil {
		return err
	}
	defer t.gate.leaveWrite()
	return t.pipe.flush(ctx, op)
}

// enterWrite lets a write of a key in, which leaves with leaveWrite. In a pipelined transaction it waits for room.
func (t *Txn) enterWrite(op string) error {
	if err := t.enter(op); err != nil || t.pipe == nil {
		return err
	}
	if err := t.pipe.makeRoom(op); err != nil {
		t.gate.leaveWrite()
		return err
	}
	return nil
}

func (t *Txn) leaveWrite() {
	if t.pipe != nil {
		t.pipe.spill()
	}
	t.gate.leaveWrite()
}
