package message

import (
	"bytes"
	"reflect"
	"time"

	"github.com/tikvx/tikvx/ports"
)

// Reply is a pooled buffer that holds one reply until its receiver releases it. All data of the reply is stored in the
// buffer and is poisoned on release. This exposes a state machine that keeps part of a reply.
type Reply struct {
	// The fields that every reply needs come first, so that most replies touch few cache lines.
	pool  *Pool
	Reply ports.Reply
	// memory holds the reply's byte strings. A full chunk moves to fullChunks, and a larger chunk takes its place.
	memory []byte
	// Locked is how long the request waited for a lock.
	Locked time.Duration
	// Queued, Served and Read are the fields of [ports.Expense]. They are zero unless the store reports them.
	Queued, Served time.Duration
	Read           int
	// Work has the request's execution details.
	Work ports.Work
	// sealed is true once the reply shares no memory with the engine or the cluster.
	sealed     bool
	fullChunks [][]byte
	errors     []ports.KeyError

	Commit   ports.CommitReply
	Prewrite ports.PrewriteReply
	Get      ports.GetReply
	Fault    ports.RegionFault

	pairs    []ports.Pair
	BatchGet ports.BatchGetReply
	Scan     ports.ScanReply
	Rollback ports.BatchRollbackReply
	Status   ports.CheckTxnStatusReply
	Resolve  ports.ResolveLockReply
	RawGet   ports.RawGetReply
	RawBatch ports.RawBatchGetReply
	RawWrite ports.RawWriteReply
	RawScan  ports.RawScanReply
	RawSwap  ports.RawCompareAndSwapReply
	// Rare is the reply to a command that has no field above.
	Rare ports.Reply
}

// Expense implements [ports.Metered].
func (b *Reply) Expense() ports.Expense {
	return ports.Expense{Queued: b.Queued, Served: b.Served, Locked: b.Locked, Read: b.Read, Work: b.Work}
}

// Reported is a [ports.Lease] that only carries the expense that the store reported. Its reply stays valid after
// Release.
type Reported ports.Expense

// Release implements [ports.Lease].
func (Reported) Release() {}

// Expense implements [ports.Metered].
func (r Reported) Expense() ports.Expense { return ports.Expense(r) }

// Release implements [ports.Lease].
func (b *Reply) Release() {
	poison(b.memory)
	if !b.clearFrequent() {
		b.clearAll()
	}
	b.pool.free = append(b.pool.free, b)
}

// clearFrequent is the fast path of Release. It clears only the fields that a simple Get, Prewrite or Commit reply
// uses, and returns false for any other reply.
func (b *Reply) clearFrequent() bool {
	if b.Fault.Kind != ports.FaultNone || len(b.fullChunks) > 0 || len(b.errors) > 0 {
		return false
	}
	switch r := b.Reply.(type) {
	case *ports.GetReply:
		*r = ports.GetReply{}
	case *ports.PrewriteReply:
		*r = ports.PrewriteReply{}
	case *ports.CommitReply:
		*r = ports.CommitReply{}
	default:
		return false
	}
	b.Reply, b.memory, b.Locked, b.sealed = nil, b.memory[:0], 0, false
	b.Queued, b.Served, b.Read, b.Work = 0, 0, 0, ports.Work{}
	return true
}

// clearAll clears the whole buffer, but keeps its slices for reuse.
func (b *Reply) clearAll() {
	for _, m := range b.fullChunks {
		poison(m)
	}
	clear(b.pairs)
	clear(b.errors)
	if b.sealed && b.Fault.Kind != ports.FaultNone {
		wipe(reflect.ValueOf(&b.Fault).Elem())
	}
	if b.sealed && b.Rare != nil {
		wipe(reflect.ValueOf(b.Rare).Elem())
	}
	pool, memory, pairs, errors := b.pool, b.memory[:0], b.pairs[:0], b.errors[:0]
	*b = Reply{} // in place, without a copy
	b.pool, b.memory, b.pairs, b.errors = pool, memory, pairs, errors
}

func poison(memory []byte) {
	for i := range memory {
		memory[i] = 0xdb
	}
}

// Header makes the buffer hold an empty reply for verb, and returns that reply's header.
func (b *Reply) Header(verb ports.Verb) *ports.ReplyHeader {
	switch verb {
	case ports.VerbGet:
		return b.setReply(&b.Get, &b.Get.ReplyHeader)
	case ports.VerbBatchGet:
		b.BatchGet.Pairs = b.pairs
		return b.setReply(&b.BatchGet, &b.BatchGet.ReplyHeader)
	case ports.VerbScan:
		b.Scan.Pairs = b.pairs
		return b.setReply(&b.Scan, &b.Scan.ReplyHeader)
	case ports.VerbPrewrite:
		b.Prewrite.Errors = b.errors
		return b.setReply(&b.Prewrite, &b.Prewrite.ReplyHeader)
	case ports.VerbCommit:
		return b.setReply(&b.Commit, &b.Commit.ReplyHeader)
	case ports.VerbBatchRollback:
		return b.setReply(&b.Rollback, &b.Rollback.ReplyHeader)
	case ports.VerbCheckTxnStatus:
		return b.setReply(&b.Status, &b.Status.ReplyHeader)
	case ports.VerbResolveLock:
		return b.setReply(&b.Resolve, &b.Resolve.ReplyHeader)
	case ports.VerbRawGet:
		return b.setReply(&b.RawGet, &b.RawGet.ReplyHeader)
	case ports.VerbRawBatchGet:
		b.RawBatch.Pairs = b.pairs
		return b.setReply(&b.RawBatch, &b.RawBatch.ReplyHeader)
	case ports.VerbRawScan:
		b.RawScan.Pairs = b.pairs
		return b.setReply(&b.RawScan, &b.RawScan.ReplyHeader)
	case ports.VerbRawCompareAndSwap:
		return b.setReply(&b.RawSwap, &b.RawSwap.ReplyHeader)
	case ports.VerbRawPut, ports.VerbRawBatchPut, ports.VerbRawDelete, ports.VerbRawBatchDelete, ports.VerbRawDeleteRange:
		b.RawWrite.Of = verb
		return b.setReply(&b.RawWrite, &b.RawWrite.ReplyHeader)
	default:
		b.Rare = b.pool.newRareReply(verb)
		return b.setReply(b.Rare, headerOf(b.Rare))
	}
}

func (b *Reply) setReply(reply ports.Reply, header *ports.ReplyHeader) *ports.ReplyHeader {
	b.Reply = reply
	return header
}

// Seal copies all data that the reply shares with the engine into the buffer.
func (b *Reply) Seal() {
	b.sealed = true
	if b.Reply.Region() != nil {
		deepCopy(reflect.ValueOf(&b.Fault).Elem(), b.copyBytes) // the error refers to the cluster's own regions
		if r, ok := b.Reply.(*ports.CoprocessorReply); ok {
			deepCopy(reflect.ValueOf(&r.Tasks).Elem(), b.copyBytes)
		}
		return
	}
	switch r := b.Reply.(type) {
	case *ports.GetReply:
		r.Owned = b.pool.nextOwned()
		r.Value, r.Err = b.copyValue(r.Value, r.Owned), b.keyError(r.Err)
	case *ports.PrewriteReply:
		b.sealErrors(r.Errors)
	case *ports.CommitReply:
		r.Err = b.keyError(r.Err)
	default:
		b.sealOther()
	}
}

// sealOther is Seal for the less frequent commands.
func (b *Reply) sealOther() {
	switch r := b.Reply.(type) {
	case *ports.BatchGetReply:
		r.Owned, r.Err = b.pool.nextOwned(), b.keyError(r.Err)
		b.sealPairs(r.Pairs, r.Owned)
	case *ports.ScanReply:
		r.Owned, r.Err = b.pool.nextOwned(), b.keyError(r.Err)
		b.sealPairs(r.Pairs, r.Owned)
	case *ports.BatchRollbackReply:
		r.Err = b.keyError(r.Err)
	case *ports.CheckTxnStatusReply:
		r.Err = b.keyError(r.Err)
		if r.Lock != nil {
			lock := b.copyLock(r.Lock)
			r.Lock = &lock
		}
	case *ports.ResolveLockReply:
		r.Err = b.keyError(r.Err)
	case *ports.RawGetReply:
		r.Owned = b.pool.nextOwned()
		r.Value = b.copyValue(r.Value, r.Owned)
	case *ports.RawBatchGetReply:
		r.Owned = b.pool.nextOwned()
		b.sealPairs(r.Pairs, r.Owned)
	case *ports.RawScanReply:
		r.Owned = b.pool.nextOwned()
		b.sealPairs(r.Pairs, r.Owned)
	case *ports.RawCompareAndSwapReply:
		r.Previous = b.copyBytes(r.Previous)
	case *ports.RawWriteReply:
	default:
		deepCopy(reflect.ValueOf(r).Elem(), b.copyBytes)
	}
}

func (b *Reply) copyBytes(v []byte) []byte {
	if v == nil {
		return nil
	}
	start := len(b.memory)
	if start+len(v) > cap(b.memory) {
		b.fullChunks = append(b.fullChunks, b.memory)
		b.memory, start = make([]byte, 0, 2*cap(b.memory)+max(len(v), 256)), 0
	}
	b.memory = append(b.memory, v...)
	return b.memory[start:len(b.memory):len(b.memory)]
}

// copyValue copies a key or a value into the buffer, or to the heap if the receiver will own it.
func (b *Reply) copyValue(v []byte, owned bool) []byte {
	if owned {
		return bytes.Clone(v)
	}
	return b.copyBytes(v)
}

func (b *Reply) sealPairs(pairs []ports.Pair, owned bool) {
	for i := range pairs {
		p := &pairs[i]
		p.Key, p.Value, p.Err = b.copyValue(p.Key, owned), b.copyValue(p.Value, owned), b.keyError(p.Err)
	}
	b.pairs = pairs
}

func (b *Reply) sealErrors(errors []ports.KeyError) {
	for i := range errors {
		errors[i] = *b.keyError(&errors[i])
	}
	b.errors = errors
}

// keyError returns a deep copy of e, or nil. The struct is newly allocated, and its byte strings are stored in the
// buffer.
func (b *Reply) keyError(e *ports.KeyError) *ports.KeyError {
	if e == nil {
		return nil
	}
	return b.copyError(e)
}

// copyError is separate from keyError so that the nil check, which is the common case, can be inlined.
func (b *Reply) copyError(e *ports.KeyError) *ports.KeyError {
	c := *e
	c.Key, c.Primary, c.Lock = b.copyBytes(e.Key), b.copyBytes(e.Primary), b.copyLock(&e.Lock)
	c.WaitChain = nil
	for _, wait := range e.WaitChain {
		wait.Key, wait.ResourceGroupTag = b.copyBytes(wait.Key), b.copyBytes(wait.ResourceGroupTag)
		c.WaitChain = append(c.WaitChain, wait)
	}
	return &c
}

func (b *Reply) copyLock(l *ports.Lock) ports.Lock {
	c := *l
	c.Key, c.Primary = b.copyBytes(l.Key), b.copyBytes(l.Primary)
	c.Secondaries = nil
	for _, k := range l.Secondaries {
		c.Secondaries = append(c.Secondaries, b.copyBytes(k))
	}
	c.Shared = nil
	for i := range l.Shared {
		c.Shared = append(c.Shared, b.copyLock(&l.Shared[i]))
	}
	return c
}
