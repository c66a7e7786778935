package message

import (
	"bytes"
	"reflect"
	"time"

	"github.com/tikvx/tikvx/ports"
)

// Reply holds one reply from its making until its receiver has released it. Everything that the reply points to
// lies in the buffer, and is spoilt when the buffer is released: a machine that keeps a part of a reply is found out.
type Reply struct {
	// What each reply needs comes first, so that most replies touch a few lines of the cache only.
	pool  *Pool
	Reply ports.Reply
	// memory holds the bytes of the reply, full what did not fit any more.
	memory []byte
	// Locked is for how long the request has waited for a lock.
	Locked time.Duration
	// Queued, Served and Read are those of [ports.Expense], if the store reports them.
	Queued, Served time.Duration
	Read           int
	// sealed: nothing of the reply belongs to the engine or to the cluster any more.
	sealed bool
	full   [][]byte
	errors []ports.KeyError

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
	// Rare is the reply to a verb that has no place above.
	Rare ports.Reply
}

// Expense implements [ports.Metered].
func (b *Reply) Expense() ports.Expense {
	return ports.Expense{Queued: b.Queued, Served: b.Served, Locked: b.Locked, Read: b.Read}
}

// Reported is the lease of a reply that stays valid, and with which the store has reported an expense.
type Reported ports.Expense

// Release implements [ports.Lease].
func (Reported) Release() {}

// Expense implements [ports.Metered].
func (r Reported) Expense() ports.Expense { return ports.Expense(r) }

// Release implements [ports.Lease].
func (b *Reply) Release() {
	spoil(b.memory)
	if !b.clearPlain() {
		b.clearAll()
	}
	b.pool.free = append(b.pool.free, b)
}

// clearPlain empties a buffer that holds one of the most frequent replies and little else, and reports whether it is
// one. Most of a buffer is for other replies, and is left alone.
func (b *Reply) clearPlain() bool {
	if b.Fault.Kind != ports.FaultNone || len(b.full) > 0 || len(b.errors) > 0 {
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
	b.Queued, b.Served, b.Read = 0, 0, 0
	return true
}

// clearAll empties any buffer.
func (b *Reply) clearAll() {
	for _, m := range b.full {
		spoil(m)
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

func spoil(memory []byte) {
	for i := range memory {
		memory[i] = 0xdb
	}
}

// Header returns the header of the reply to a verb, having made that reply the buffer's.
func (b *Reply) Header(verb ports.Verb) *ports.ReplyHeader {
	switch verb {
	case ports.VerbGet:
		return b.as(&b.Get, &b.Get.ReplyHeader)
	case ports.VerbBatchGet:
		b.BatchGet.Pairs = b.pairs
		return b.as(&b.BatchGet, &b.BatchGet.ReplyHeader)
	case ports.VerbScan:
		b.Scan.Pairs = b.pairs
		return b.as(&b.Scan, &b.Scan.ReplyHeader)
	case ports.VerbPrewrite:
		b.Prewrite.Errors = b.errors
		return b.as(&b.Prewrite, &b.Prewrite.ReplyHeader)
	case ports.VerbCommit:
		return b.as(&b.Commit, &b.Commit.ReplyHeader)
	case ports.VerbBatchRollback:
		return b.as(&b.Rollback, &b.Rollback.ReplyHeader)
	case ports.VerbCheckTxnStatus:
		return b.as(&b.Status, &b.Status.ReplyHeader)
	case ports.VerbResolveLock:
		return b.as(&b.Resolve, &b.Resolve.ReplyHeader)
	case ports.VerbRawGet:
		return b.as(&b.RawGet, &b.RawGet.ReplyHeader)
	case ports.VerbRawBatchGet:
		b.RawBatch.Pairs = b.pairs
		return b.as(&b.RawBatch, &b.RawBatch.ReplyHeader)
	case ports.VerbRawScan:
		b.RawScan.Pairs = b.pairs
		return b.as(&b.RawScan, &b.RawScan.ReplyHeader)
	case ports.VerbRawCompareAndSwap:
		return b.as(&b.RawSwap, &b.RawSwap.ReplyHeader)
	case ports.VerbRawPut, ports.VerbRawBatchPut, ports.VerbRawDelete, ports.VerbRawBatchDelete, ports.VerbRawDeleteRange:
		b.RawWrite.Of = verb
		return b.as(&b.RawWrite, &b.RawWrite.ReplyHeader)
	default:
		b.Rare = b.pool.rare(verb)
		return b.as(b.Rare, headerOf(b.Rare))
	}
}

func (b *Reply) as(reply ports.Reply, header *ports.ReplyHeader) *ports.ReplyHeader {
	b.Reply = reply
	return header
}

// Seal copies what the reply has borrowed from the engine into the buffer.
func (b *Reply) Seal() {
	b.sealed = true
	if b.Reply.Region() != nil {
		own(reflect.ValueOf(&b.Fault).Elem(), b.bytes) // regions are those of the cluster
		return
	}
	switch r := b.Reply.(type) {
	case *ports.GetReply:
		r.Owned = b.pool.alternate()
		r.Value, r.Err = b.value(r.Value, r.Owned), b.keyError(r.Err)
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
		r.Owned, r.Err = b.pool.alternate(), b.keyError(r.Err)
		b.sealPairs(r.Pairs, r.Owned)
	case *ports.ScanReply:
		r.Owned, r.Err = b.pool.alternate(), b.keyError(r.Err)
		b.sealPairs(r.Pairs, r.Owned)
	case *ports.BatchRollbackReply:
		r.Err = b.keyError(r.Err)
	case *ports.CheckTxnStatusReply:
		r.Err = b.keyError(r.Err)
		if r.Lock != nil {
			lock := b.lock(r.Lock)
			r.Lock = &lock
		}
	case *ports.ResolveLockReply:
		r.Err = b.keyError(r.Err)
	case *ports.RawGetReply:
		r.Owned = b.pool.alternate()
		r.Value = b.value(r.Value, r.Owned)
	case *ports.RawBatchGetReply:
		r.Owned = b.pool.alternate()
		b.sealPairs(r.Pairs, r.Owned)
	case *ports.RawScanReply:
		r.Owned = b.pool.alternate()
		b.sealPairs(r.Pairs, r.Owned)
	case *ports.RawCompareAndSwapReply:
		r.Previous = b.bytes(r.Previous)
	case *ports.RawWriteReply:
	default:
		own(reflect.ValueOf(r).Elem(), b.bytes)
	}
}

func (b *Reply) bytes(v []byte) []byte {
	if v == nil {
		return nil
	}
	start := len(b.memory)
	if start+len(v) > cap(b.memory) {
		b.full = append(b.full, b.memory)
		b.memory, start = make([]byte, 0, 2*cap(b.memory)+max(len(v), 256)), 0
	}
	b.memory = append(b.memory, v...)
	return b.memory[start:len(b.memory):len(b.memory)]
}

// value copies a key or a value, into memory of its own if the receiver owns it.
func (b *Reply) value(v []byte, owned bool) []byte {
	if owned {
		return bytes.Clone(v)
	}
	return b.bytes(v)
}

func (b *Reply) sealPairs(pairs []ports.Pair, owned bool) {
	for i := range pairs {
		p := &pairs[i]
		p.Key, p.Value, p.Err = b.value(p.Key, owned), b.value(p.Value, owned), b.keyError(p.Err)
	}
	b.pairs = pairs
}

func (b *Reply) sealErrors(errors []ports.KeyError) {
	for i := range errors {
		errors[i] = *b.keyError(&errors[i])
	}
	b.errors = errors
}

// keyError copies an error; its struct is thrown away after use, its bytes are the buffer's.
func (b *Reply) keyError(e *ports.KeyError) *ports.KeyError {
	if e == nil {
		return nil
	}
	return b.copyError(e)
}

// copyError is apart from keyError so that the test for nil, which is all that most replies need, is inlined.
func (b *Reply) copyError(e *ports.KeyError) *ports.KeyError {
	c := *e
	c.Key, c.Primary, c.Lock = b.bytes(e.Key), b.bytes(e.Primary), b.lock(&e.Lock)
	c.WaitChain = nil
	for _, wait := range e.WaitChain {
		wait.Key, wait.ResourceGroupTag = b.bytes(wait.Key), b.bytes(wait.ResourceGroupTag)
		c.WaitChain = append(c.WaitChain, wait)
	}
	return &c
}

func (b *Reply) lock(l *ports.Lock) ports.Lock {
	c := *l
	c.Key, c.Primary = b.bytes(l.Key), b.bytes(l.Primary)
	c.Secondaries = nil
	for _, k := range l.Secondaries {
		c.Secondaries = append(c.Secondaries, b.bytes(k))
	}
	c.Shared = nil
	for i := range l.Shared {
		c.Shared = append(c.Shared, b.lock(&l.Shared[i]))
	}
	return c
}
