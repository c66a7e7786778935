package app

import (
	"bytes"
	"context"
	"iter"
	"sync"
	"sync/atomic"

	"github.com/tikvx/tikvx/core/buffer"
	"github.com/tikvx/tikvx/core/pessimistic"
	"github.com/tikvx/tikvx/ports"
)

// Txn is a transaction: it reads at its start timestamp, keeps its writes in memory, and
// finds conflicts when it commits. It reads its own writes. Keys can be locked before: see
// [Txn.Lock].
//
// Reads may run beside each other in several goroutines. A write, a savepoint or
// the end of the transaction beside anything else is [ErrConcurrentUse].
type Txn struct {
	// snapshot is read from; its timestamp is start, until a lock moves it.
	snapshot Snapshot
	start    ports.Timestamp
	began    ports.Instant
	gate     gate
	// locks is nil unless the transaction is pessimistic, checks until it has a key to check.
	locks  *txnLocks
	checks *commitChecks
	// again is set when a lock has failed in a way that another run may be spared.
	again *rerun
	// statement is the one that runs, nil for none.
	statement atomic.Pointer[statement]
	// commits are the options of the commit.
	commits commitSettings
	buffer  buffer.Buffer
	// viewing is held to take a view of the buffer, which reads may do beside each
	// other.
	viewing sync.Mutex
	// pipe carries the writes of a pipelined transaction to the stores, nil for others.
	pipe *flusher
	// hold is a GC barrier: with holds from the beginning, else when a pipelined transaction lasts. It is nil in other
	// transactions.
	hold  *Hold
	holds bool
	// chosen: start is that of [StartAt].
	chosen bool
	// managed: Update ends the transaction.
	managed bool
	// closed: Close of the client has ended the transaction.
	closed atomic.Bool
	// recorded: the client's record has keys of the transaction.
	recorded atomic.Bool
}

// Begin starts a transaction at the present timestamp. Callers should defer its Rollback, which does nothing after a
// commit.
func (c *Client) Begin(ctx context.Context, opts ...TxnOption) (_ *Txn, err error) {
	const op = "begin"
	defer c.observe(&ctx, &err, op, 0, c.costOfTxn(opts)).end(&err)
	if err := c.ready(ctx, op, txnKeys); err != nil {
		return nil, err
	}
	return c.begin(ctx, op, c.deadline(ctx), opts, 1)
}

// begin begins a transaction that is run for the given time.
func (c *Client) begin(
	ctx context.Context, op string, deadline ports.Instant, opts []TxnOption, run int,
) (*Txn, error) {
	t := &Txn{snapshot: Snapshot{client: c, options: c.settings.reads()}}
	t.apply(c.settings.txnDefaults, opts)
	if t.chosen && run > 1 {
		t.start, t.chosen = 0, false
	}
	if err := t.check(op); err != nil {
		return nil, err
	}
	if err := t.draw(ctx, op, deadline); err != nil {
		return nil, err
	}
	t.snapshot.ts = t.start
	t.buffer.Reset(&c.bufferLimits)
	if t.commits.pessimistic {
		t.locks = newTxnLocks(t)
	}
	if t.holds || t.pipe != nil {
		t.hold = &Hold{client: c, ts: t.start}
	}
	if t.holds {
		if err := t.hold.acquire(ctx, op, deadline); err != nil {
			return nil, err
		}
	}
	if t.pipe != nil {
		t.pipe.open(ctx, t)
	}
	return t, nil
}

// StartTS returns the timestamp at which the transaction began. It is also the read timestamp,
// unless [Txn.Lock] has moved that.
func (t *Txn) StartTS() ports.Timestamp { return t.start }

// Len returns the number of keys that the transaction has written or deleted. It stays after the end of the
// transaction. During a write in another goroutine it is 0. A [Pipelined] transaction counts only the keys in memory.
func (t *Txn) Len() int { return t.measure((*buffer.Buffer).Len) }

// Size returns the bytes of these keys and their values, which [Limits] bounds; see [Txn.Len].
func (t *Txn) Size() int { return t.measure((*buffer.Buffer).Size) }

func (t *Txn) measure(by func(*buffer.Buffer) int) int {
	switch e := t.gate.read(); {
	case e == entered:
		defer t.gate.leaveRead()
	case e == occupied, !t.gate.quiet():
		return 0
	}
	return by(&t.buffer) + t.pipe.measure(by)
}

// Get returns the value of a key as the transaction sees it, [ErrNotFound] when it is
// absent.
func (t *Txn) Get(ctx context.Context, key []byte) (_ []byte, err error) {
	const op = "get"
	defer t.snapshot.client.observe(&ctx, &err, op, 1, t.snapshot.options.cost).end(&err)
	if err := t.snapshot.client.ready(ctx, op, txnKeys); err != nil {
		return nil, err
	}
	if err := t.snapshot.client.checkKey(op, key); err != nil {
		return nil, err
	}
	if err := t.enterRead(op); err != nil {
		return nil, err
	}
	defer t.gate.leaveRead()
	if err := t.checkLostLocks(ctx, op); err != nil {
		return nil, err
	}
	value, state := t.own(key)
	switch state {
	case buffer.Present:
		return bytes.Clone(value), nil
	case buffer.Deleted:
		return nil, ErrNotFound
	case buffer.Absent:
	}
	if t.pipe != nil {
		return t.pipe.get(ctx, op, key)
	}
	return t.snapshot.get(ctx, op, key)
}

// BatchGet returns the values of many keys as the transaction sees them. Absent keys
// have no pair in the result.
func (t *Txn) BatchGet(ctx context.Context, keys [][]byte) (_ Pairs, err error) {
	const op = "batch get"
	defer t.snapshot.client.observe(&ctx, &err, op, len(keys), t.snapshot.options.cost).end(&err)
	c := t.snapshot.client
	if err := c.ready(ctx, op, txnKeys); err != nil {
		return nil, err
	}
	sorted, err := c.sortKeys(op, keys)
	if err != nil {
		return nil, err
	}
	if err := t.enterRead(op); err != nil {
		return nil, err
	}
	defer t.gate.leaveRead()
	if err := t.checkLostLocks(ctx, op); err != nil {
		return nil, err
	}
	var own Pairs
	if t.buffer.Len() > 0 || t.locks != nil {
		sorted, own = t.takeOwn(sorted)
	}
	if t.pipe != nil {
		flushed, rest, err := t.pipe.lookup(ctx, op, sorted)
		if err != nil {
			return nil, err
		}
		own, sorted = mergePairs(own, flushed), rest
	}
	read, err := t.snapshot.batchGet(ctx, op, sorted)
	if err != nil {
		return nil, err
	}
	return mergePairs(own, read), nil
}

// own returns what the transaction sees of a key without a request: what it has written, or the version that it has
// locked. A key for which it has neither counts as read.
func (t *Txn) own(key []byte) ([]byte, buffer.State) {
	if value, state := t.buffer.Get(key); state != buffer.Absent {
		return value, state
	}
	return t.locks.get(key)
}

// takeOwn splits sorted keys into those that must be read and the pairs of those
// that the transaction has written itself, or locked.
func (t *Txn) takeOwn(sorted [][]byte) (rest [][]byte, own Pairs) {
	rest = sorted[:0]
	for _, k := range sorted {
		value, state := t.own(k)
		switch state {
		case buffer.Absent:
			rest = append(rest, k)
		case buffer.Present:
			own = append(own, KV{Key: k, Value: bytes.Clone(value)})
		case buffer.Deleted:
		}
	}
	return rest, own
}

// Scan reads a range as the transaction sees it; see [Snapshot.Scan]. It sees the
// transaction's own writes as they were when the loop began: the loop may write, and
// does not meet what it wrote. A pair whose key it has locked since has the locked value.
func (t *Txn) Scan(ctx context.Context, opts ...ScanOption) iter.Seq2[KV, error] {
	const op = "scan"
	return loop(t.snapshot.client, ctx, op, t.snapshot.options.cost, func(ctx context.Context, yield pairLoop) {
		s := scan{op: op, pages: &txnPages{txn: t}}
		view, err := t.beginScan(ctx, &s, opts)
		if err != nil {
			yield(KV{}, err)
			return
		}
		s.run(ctx, &view, yield)
	})
}

// beginScan checks a scan, and returns the transaction's own writes as they are now.
func (t *Txn) beginScan(ctx context.Context, s *scan, opts []ScanOption) (buffer.View, error) {
	if err := t.checkNotPipelined(s.op, "Scan"); err != nil {
		return buffer.View{}, err
	}
	if err := t.snapshot.beginScan(ctx, s, opts); err != nil {
		return buffer.View{}, err
	}
	if err := t.enterRead(s.op); err != nil {
		return buffer.View{}, err
	}
	defer t.gate.leaveRead()
	if err := t.checkLostLocks(ctx, s.op); err != nil {
		return buffer.View{}, err
	}
	s.locks = t.locks
	s.locks.scanTS()
	t.viewing.Lock()
	defer t.viewing.Unlock()
	return t.buffer.View(), nil
}

// txnPages reads pages while the transaction lives.
type txnPages struct{ txn *Txn }

func (p *txnPages) page(ctx context.Context, s *scan, limit int) ([]ports.KV, error) {
	if err := p.txn.enterRead(s.op); err != nil {
		return nil, err
	}
	defer p.txn.gate.leaveRead()
	s.pageTS = p.txn.locks.scanTS()
	return p.txn.page(ctx, s, limit)
}

func (p *txnPages) check(op string) error {
	if !p.txn.gate.open() {
		return p.txn.refuse(op, closed)
	}
	return nil
}

// page reads a page, with the versions that the transaction has locked.
func (t *Txn) page(ctx context.Context, s *scan, limit int) ([]ports.KV, error) {
	before := s.rest
	page, err := t.snapshot.page(ctx, s, limit)
	if err != nil || t.locks == nil {
		return page, err
	}
	locked := query(t.locks, (*pessimistic.Session).Versions)
	return s.mergeLocked(page, coveredRange(before, s.rest, s.more, s.settings.reverse), &locked), nil
}

// Put sets a key when the transaction commits. An empty value is refused: TiKV's
// transactions keep none.
func (t *Txn) Put(key, value []byte) error {
	const op = "put"
	if err := t.enterKeyWrite(op); err != nil {
		return err
	}
	defer t.leaveKeyWrite()
	if err := t.checkNotShared(op, key); err != nil {
		return err
	}
	return t.accept(op, key, value, t.buffer.Put(key, value))
}

// Insert sets a key that must be absent. That is checked when the transaction
// commits, which fails with [ErrKeyExists] if the key is there; a key that this
// transaction has put itself is refused at once. In a [Pessimistic] transaction it is
// checked as soon as the key is locked, unless [DeferUniqueness] is set. A key that is inserted
// and deleted again is only checked, so that another transaction can insert it at the same time.
func (t *Txn) Insert(key, value []byte) error {
	const op = "insert"
	if err := t.enterKeyWrite(op); err != nil {
		return err
	}
	defer t.leaveKeyWrite()
	if err := t.checkNotShared(op, key); err != nil {
		return err
	}
	if err := t.checkInsert(op, key); err != nil {
		return err
	}
	return t.accept(op, key, value, t.buffer.Insert(key, value))
}

// Delete removes a key when the transaction commits, whether it is there or not.
func (t *Txn) Delete(key []byte) error {
	const op = "delete"
	if err := t.enterKeyWrite(op); err != nil {
		return err
	}
	defer t.leaveKeyWrite()
	if err := t.checkNotShared(op, key); err != nil {
		return err
	}
	return t.accept(op, key, nil, t.buffer.Delete(key))
}

// enter lets a write in; it must leave.
func (t *Txn) enter(op string) error {
	if t.snapshot.client.closed.Load() {
		return refused(op, ErrClosed, "", "")
	}
	if e := t.gate.write(); e != entered {
		return t.refuse(op, e)
	}
	if err := t.doomed(op); err != nil {
		t.gate.leaveWrite()
		return err
	}
	return nil
}

// enterRead lets a read in, which leaves with gate.leaveRead.
func (t *Txn) enterRead(op string) error {
	if e := t.gate.read(); e != entered {
		return t.refuse(op, e)
	}
	if err := t.doomed(op); err != nil {
		t.gate.leaveRead()
		return err
	}
	return nil
}

// refuse says why the gate did not let a call in.
func (t *Txn) refuse(op string, e entry) *Error {
	switch {
	case e == closed && t.closed.Load():
		return refused(op, ErrClosed, "", "")
	case e == closed:
		return refused(op, ErrFinished, "", "")
	}
	return refused(op, ErrConcurrentUse, "", "")
}

// accept translates the buffer's answer to a write.
func (t *Txn) accept(op string, key, value []byte, r buffer.Refusal) error {
	limits := &t.snapshot.client.settings.limits
	size := len(key) + len(value)
	switch r {
	case buffer.Accepted:
		return nil
	case buffer.KeyEmpty:
		return misuse(op, "key", "empty")
	case buffer.KeyTooLarge:
		return tooLarge(op, "key", len(key), t.snapshot.client.settings.writtenKey)
	case buffer.ValueEmpty:
		return misuse(op, "value", "empty")
	case buffer.EntryTooLarge:
		return tooLarge(op, "entry", size, limits.Entry)
	case buffer.TxnTooLarge:
		return tooLarge(op, "transaction", t.buffer.Size()+size, limits.Txn)
	case buffer.KeyExists:
		e := refused(op, ErrKeyExists, "", "put by this transaction")
		e.Key = bytes.Clone(key)
		return e
	case buffer.SavepointGone:
		return misuse(op, "savepoint", "undone by a rollback to an older one")
	}
	return refused(op, ErrInternal, "", "unknown refusal")
}

// Rollback ends the transaction without committing it. Nothing was written, so that
// nothing is sent, except that a pessimistic transaction gives up its locks: the call waits
// for that until ctx ends. After a commit, or a second time, it does nothing; beside a write
// or a commit it is [ErrConcurrentUse].
func (t *Txn) Rollback(ctx context.Context) (err error) {
	const op = "rollback"
	defer t.snapshot.client.observe(&ctx, &err, op, 0, t.snapshot.options.cost).end(&err)
	switch {
	case ctx == nil:
		return misuse(op, "context", "nil")
	case t.managed:
		return misuse(op, "transaction", "Update ends it")
	case t.statement.Load() != nil:
		return misuse(op, "transaction", "it is running a Statement")
	}
	switch t.gate.abandon() {
	case occupied:
		return refused(op, ErrConcurrentUse, "", "")
	case entered:
		t.hold.releaseAsync()
		t.unlock(ctx)
	case closed:
	}
	return nil
}
