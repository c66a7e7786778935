package app

import (
	"bytes"
	"context"

	"github.com/tikvx/tikvx/core/buffer"
	"github.com/tikvx/tikvx/core/fanout"
	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// Pipelined makes a transaction flush its writes to the stores in the background while it is still running. It is for
// bulk writes of any size: at most [BufferSize] bytes are in memory, and [Limits].Txn does not apply. As in any
// transaction, the writes take effect atomically at the commit, even if the program crashes. The transaction reads its
// own writes, and no other transaction sees them before the commit. A transaction that fits into the buffer commits
// like an ordinary transaction. [Txn.Len] and [Txn.Size] count only the writes in memory.
//
// Flushed keys stay locked until the transaction finishes. Other transactions that write them wait or fail; reads wait
// only briefly. A pipelined transaction should therefore write keys that others do not write concurrently.
//
// # Flushes
//
// Put, Insert and Delete block when the stores are slower than the application. They wait under the context of
// [Client.Begin] or [Client.Update]; when that context is done, the transaction is rolled back. A write conflict is
// detected when the writes reach the stores: the next call and all later calls return the conflict, and Update retries
// the transaction. An Insert of an existing key is detected and returned in the same way.
//
// The stores' throughput, and the quota of the resource group if there is one, limit the flush rate. If the context has
// no deadline, the default timeout counts from the last write that a store has accepted, and excludes time spent
// waiting for request units.
//
// # Limits
//
// A pipelined transaction can run for 24 hours. The client protects it with a GC barrier meanwhile; see [Snapshot.Hold]
// for the requirements on PD.
//
// Scans, iterators, savepoints, statements, locks and the option [Pessimistic] cause [ErrMisuse], and so do assertions
// without the option [Assertions].
//
// Use TiKV 8.5.2 or later: in 8.5.0 and 8.5.1 a pipelined transaction can deadlock a store until it is restarted.
//
// # Competing transactions
//
// A flush waits at most 5 s for a pessimistic transaction's lock, because the stores could not detect a deadlock
// between the two. If a pipelined transaction fails on another transaction's lock, Update gives the lock's owner time
// to finish. From the second retry on, Update waits one to four times as long as the failed attempt took, or less if
// the deadline is near.
//
// After the commit, the client resolves the transaction's locks in the background, which can take minutes for millions
// of keys. Another transaction waits only for the keys that it writes.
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

// Flush blocks until all writes of a [Pipelined] transaction so far are on the stores. Calling it is optional: the
// transaction flushes automatically whenever half of its buffer is full, and when it commits. If ctx is done first, the
// transaction stays usable and the flush continues in the background. The flush itself has the deadline of the context
// of Begin or Update, or else the default timeout; a later deadline of ctx does not extend it.
func (t *Txn) Flush(ctx context.Context) (err error) {
	const op = "flush"
	defer t.snapshot.client.observe(&ctx, &err, op, 0, t.snapshot.options.cost).end(&err)
	if err := t.snapshot.client.checkCall(ctx, op, txnKeys); err != nil {
		return err
	}
	if t.flusher == nil {
		return misuse(op, "transaction", "Flush without Pipelined; begin the transaction with the option Pipelined")
	}
	if err := t.enterWrite(op); err != nil {
		return err
	}
	defer t.leaveWrite()
	return t.flusher.flush(ctx, op)
}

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
		return misuse(op, "MaxFlushes", "must be between 1 and 128")
	case p.size < 1:
		return misuse(op, "BufferSize", "must be positive")
	case !p.enabled:
		t.flusher = nil
		return nil
	}
	if t.isPessimistic() {
		return t.checkNotPipelined(op, "Pessimistic")
	}
	return t.checkNotSerializable(op, "Pipelined")
}

// checkNotPipelined returns an error in a pipelined transaction, which does not support the named feature.
func (t *Txn) checkNotPipelined(op, feature string) error {
	if t.flusher == nil {
		return nil
	}
	return misuse(op, "transaction", "both Pipelined and "+feature+" are used; omit one of them")
}

// txnID flushes the buffer, so that the primary is locked on its store, and returns the transaction's ID.
func (p *flusher) txnID(op string) (TxnID, error) {
	if err := p.flush(p.ctx, op); err != nil {
		return TxnID{}, err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.extent.Primary == nil {
		return TxnID{}, misuse(op, "transaction", "nothing is written yet; ask for the ID after the first write")
	}
	return p.txn.snapshot.client.newTxnID(p.txn.startTS, p.extent.Primary), nil
}

// lookup looks up sorted keys in the in-flight and flushed writes. own has the keys that the transaction has put, and
// rest the keys that it has not written. Keys that it has deleted are in neither.
func (p *flusher) lookup(ctx context.Context, op string, keys [][]byte) (own Pairs, rest [][]byte, err error) {
	if err := p.checkCommittable(op); err != nil {
		return nil, nil, err
	}
	p.mu.Lock()
	inFlight, extent, flushed := p.inFlight, p.extent, p.flushed > 0
	p.mu.Unlock()
	if inFlight == nil && !flushed {
		return nil, keys, nil
	}
	var maybeFlushed [][]byte
	for _, k := range keys {
		value, state := []byte(nil), buffer.Absent
		if inFlight != nil {
			value, state = inFlight.Get(k)
		}
		switch {
		case state == buffer.Present:
			own = append(own, KV{Key: k, Value: bytes.Clone(value)})
		case state == buffer.Deleted:
		case flushed && extent.Range.Contains(k):
			maybeFlushed = append(maybeFlushed, k)
		default:
			rest = append(rest, k)
		}
	}
	if len(maybeFlushed) == 0 {
		return own, rest, nil
	}
	found, missing, err := p.readFlushed(ctx, op, maybeFlushed)
	if err != nil {
		return nil, nil, err
	}
	return mergePairs(own, found), mergeKeys(rest, missing), nil
}

// readFlushed reads keys that the transaction may have flushed from the stores. Its results are the same as lookup's.
func (p *flusher) readFlushed(ctx context.Context, op string, keys [][]byte) (own Pairs, rest [][]byte, err error) {
	read := p.fetchFlushed
	if p.cache != nil {
		read = p.cachedFlushed
	}
	writes, err := read(ctx, op, keys)
	if err != nil {
		return nil, nil, err
	}
	for _, k := range keys {
		switch {
		case len(writes) == 0 || !bytes.Equal(writes[0].Key, k):
			rest = append(rest, k)
			continue
		case !writes[0].Deleted:
			own = append(own, KV{Key: k, Value: writes[0].Value})
		}
		writes = writes[1:]
	}
	return own, rest, nil
}

// fetchFlushed returns the flushed writes of sorted keys. Their values are not nil, even for deletions. If a key has no
// flushed write, fetchFlushed checks that the transaction is still alive, and fails otherwise: a rollback could have
// removed the write.
func (p *flusher) fetchFlushed(ctx context.Context, op string, keys [][]byte) ([]Version, error) {
	pairs, err := p.bufferBatchGet(ctx, op, keys)
	if err != nil {
		return nil, err
	}
	writes := make([]Version, len(pairs))
	for i, kv := range pairs {
		writes[i] = Version{Key: kv.Key, Value: nonNil(kv.Value), Deleted: len(kv.Value) == 0}
	}
	p.mu.Lock()
	emptyValues := p.emptyValues
	p.mu.Unlock()
	complete := true
	if emptyValues {
		complete, err = p.findEmptyValues(ctx, op, writes)
	}
	if err == nil && (!complete || len(writes) < len(keys)) {
		err = p.checkAlive(ctx, op)
	}
	return writes, err
}

// findEmptyValues distinguishes empty values from deletions, which BufferBatchGet returns alike. It scans the locks of
// the writes that have Deleted set, and clears Deleted where the lock is a put. It reports whether it has found all
// these locks. Each scan begins at the next key whose lock is still needed and ends after one page, so the locks
// between distant keys are not read.
func (p *flusher) findEmptyValues(ctx context.Context, op string, writes []Version) (complete bool, err error) {
	var open []*Version
	for i := range writes {
		if writes[i].Deleted {
			open = append(open, &writes[i])
		}
	}
	admin, startTS := p.txn.snapshot.client.Admin(), p.txn.startTS
	for len(open) > 0 {
		before, scanned := len(open), 0
		r := KeyRange{Start: open[0].Key, End: key.Next(open[len(open)-1].Key)}
		admin.scanLocks(ctx, op, r, startTS, func(l Lock, scanErr error) bool {
			if err = scanErr; err == nil && l.StartTS == startTS && bytes.Equal(l.Key, open[0].Key) {
				open[0].Deleted, open = l.Kind != ports.KindPut, open[1:]
			}
			scanned++
			return len(open) > 0 && scanned < lockPageSize
		})
		if err != nil || len(open) == before {
			return false, err
		}
	}
	return true, nil
}

// cachedFlushed is fetchFlushed with [CacheTxnReads]. The cache has a nil value for a key that was not flushed.
func (p *flusher) cachedFlushed(ctx context.Context, op string, keys [][]byte) ([]Version, error) {
	keys = key.Sorted(keys) // the cache keeps this copy
	return p.cache.read(keys, false, func(misses [][]byte) ([]Version, error) { return p.fetchFlushed(ctx, op, misses) })
}

// entryInFlight returns a key's entry in the buffer that is being flushed.
func (p *flusher) entryInFlight(key []byte) (buffer.Entry, bool) {
	if p == nil {
		return buffer.Entry{}, false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.inFlight == nil {
		return buffer.Entry{}, false
	}
	return p.inFlight.Entry(key)
}

// bufferBatchGet reads the transaction's flushed writes of sorted keys from the stores. A deleted key has an empty
// value.
func (p *flusher) bufferBatchGet(ctx context.Context, op string, keys [][]byte) ([]ports.KV, error) {
	t, c := p.txn, p.txn.snapshot.client
	o := poolsOf(c).flushedReads.Op()
	o.Machine.Init(keys, t.startTS, t.snapshot.options.attributes, c.deadline(ctx))
	runErr := o.Run(ctx)
	failure, pairs := *o.Machine.Failure(), o.Machine.Pairs()
	o.Release()
	if runErr != nil || failure.Failed() {
		return nil, p.txn.snapshot.client.callError(ctx, op, NotApplied, runErr, &failure)
	}
	return pairs, nil
}

// eachFlushed calls fn for each key of a range that a flush has put. The client does not remember these keys, and a
// scan skips them, so eachFlushed finds them by their locks. The caller has entered the guard as a writer.
func (p *flusher) eachFlushed(ctx context.Context, op string, r KeyRange, fn func(key []byte) error) error {
	t, c := p.txn, p.txn.snapshot.client
	if !p.hasStarted() {
		return nil
	}
	err := p.awaitFlush(ctx, op, p.flushDeadline(ctx))
	p.mu.Lock()
	extent := p.extent
	p.mu.Unlock()
	if err != nil || !extent.Range.Overlaps(r) {
		return err
	}
	c.Admin().scanLocks(ctx, op, r, t.startTS, func(l Lock, scanErr error) bool {
		err = scanErr
		if err == nil && l.StartTS == t.startTS && l.Kind == ports.KindPut {
			err = fn(l.Key)
		}
		return err == nil
	})
	return err
}

// checkAlive returns an error if another client has rolled the transaction back, after the primary's TTL expired or
// with [Client.AbortTxn]. The secondary locks are then removed too, so a key that a read did not find may have been
// flushed nevertheless.
func (p *flusher) checkAlive(ctx context.Context, op string) error {
	p.mu.Lock()
	primary := p.extent.Primary
	p.mu.Unlock()
	if primary == nil {
		return p.checkCommittable(op)
	}
	found, err := p.bufferBatchGet(ctx, op, [][]byte{primary})
	if err != nil {
		return err
	}
	if len(found) == 0 {
		p.mu.Lock()
		if !p.failure.Failed() {
			p.failure.Code = sm.FailTxnAborted
		}
		p.mu.Unlock()
	}
	return p.checkCommittable(op)
}

// mergeKeys merges two sorted lists that have no key in common.
func mergeKeys(a, b [][]byte) [][]byte {
	all := make([][]byte, 0, len(a)+len(b))
	for len(a) > 0 && len(b) > 0 {
		first := &a
		if bytes.Compare(b[0], a[0]) < 0 {
			first = &b
		}
		all = append(all, (*first)[0])
		*first = (*first)[1:]
	}
	return append(append(all, a...), b...)
}
