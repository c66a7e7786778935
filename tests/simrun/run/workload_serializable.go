package run

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/check"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/adapters/sim/load"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

const (
	// One seed in serializableSeeds also runs the serializable workload. The number is coprime to the periods of the
	// fault profiles and of GC.
	serializableSeeds = 13
	serializableKeys  = 32
	// serializableRequestsPerKey limits the requests of a commit without faults. Its prewrites poll the locks of
	// pessimistic, pipelined and validating transactions, each for 100 ms or more.
	serializableRequestsPerKey = 20
)

// addSerializable adds the violations and the coverage of the serializable workload, if the seed runs it.
func (r *Report) addSerializable(trace io.Writer) {
	if r.Seed%serializableSeeds != 8 {
		return
	}
	own := runSerializable(r.Seed, trace)
	r.Wrong = append(r.Wrong, own.Wrong...)
	r.Marks.Add(&own.Marks)
	r.Triples.Add(own.Triples)
}

// runSerializable runs the serializable workload on a cluster of its own, with the seed's faults and checkers.
func runSerializable(seed uint64, trace io.Writer) Report {
	r := &simulation{report: Report{Seed: seed}, workload: &serializableLoad{}}
	if err := r.prepare(trace, func(c sim.Chooser) sim.Chooser { return c }); err != nil {
		return Report{Wrong: []string{"prepare: " + err.Error()}}
	}
	defer r.world.Close()
	if r.setUp() {
		r.runFaultPhase()
		r.healAndCheck()
	}
	r.fillReport()
	for i, wrong := range r.report.Wrong {
		r.report.Wrong[i] = "serializable: " + wrong
	}
	return r.report
}

// validates reports whether the run has the serializable workload.
func (r *simulation) validates() bool {
	_, is := r.workload.(*serializableLoad)
	return is
}

// serializableLoad runs serializable transactions that read some keys and ranges and write other keys, beside readers
// and beside writers of every other kind. It records the results of the calls, and so does not depend on what the
// client remembers of them. There are only three values, so that keys often change back.
type serializableLoad struct {
	world *sim.World
	tally load.Tally
	// txns has the transactions with writes, each of which also writes a receipt.
	txns []check.Txn
	// serial has the serializable transactions that have called Commit. Their receipts tell when they have committed.
	serial []check.SerializableTxn
	// validated counts the serializable commits with writes, and refused those that ended with a conflict.
	validated, refused uint64
}

func serializableKey(i int) []byte { return fmt.Appendf(nil, "s/%02d", i) }

// receiptOf returns a transaction's receipt, which lies after the other keys.
func receiptOf(start ports.Timestamp) string { return fmt.Sprint("sr/", uint64(start)) }

// Name implements [load.Workload].
func (l *serializableLoad) Name() string { return "serializable" }

// RawKeys implements [load.Workload].
func (l *serializableLoad) RawKeys() bool { return false }

// Splits implements [load.Workload].
func (l *serializableLoad) Splits() [][]byte {
	return [][]byte{serializableKey(serializableKeys / 3), serializableKey(2 * serializableKeys / 3)}
}

// Setup implements [load.Workload]. All keys are absent at first.
func (l *serializableLoad) Setup(context.Context, *app.Client) error { return nil }

// Txns implements [load.Workload].
func (l *serializableLoad) Txns() []check.Txn { return l.txns }

// Done implements [load.Workload].
func (l *serializableLoad) Done() load.Tally { return l.tally }

// Settle implements [load.Workload].
func (l *serializableLoad) Settle(ctx context.Context, db *app.Client) error {
	return readRange(ctx, db, app.Prefix([]byte("s")))
}

func readRange(ctx context.Context, db *app.Client, keys app.ScanOption) error {
	return db.View(ctx, func(ctx context.Context, s *app.Snapshot) error {
		for _, err := range s.Scan(ctx, keys, app.PageSize(256)) {
			if err != nil {
				return err
			}
		}
		return nil
	})
}

// Check implements [load.Workload].
func (l *serializableLoad) Check(store check.Store) []string {
	var committed []check.SerializableTxn
	for _, t := range l.serial {
		for _, v := range store.Versions(receiptOf(t.Start)) {
			t.From, t.To = v.Commit, v.Commit
		}
		if t.To != 0 {
			committed = append(committed, t)
		}
	}
	return slices.Concat(check.Serializable(committed, store), check.Outcomes(l.txns, store),
		check.External(l.txns, store))
}

// Step implements [load.Workload].
func (l *serializableLoad) Step(t *load.Task) error {
	w := t.World
	l.world = w
	timeout := load.CallTimeout
	if !t.Patient {
		timeout = draw(w, timeout, timeout, timeout, timeout, 2*time.Millisecond, 20*time.Millisecond)
	}
	ctx, cancel := embed.Context(w, timeout)
	defer cancel()
	c := &serializableCaller{world: w, near: w.Choose(sim.SiteWorkload, serializableKeys), written: map[int]bool{}}
	var options []app.TxnOption
	switch kind := draw(w, "serializable", "serializable", "serializable", "ordinary", "pipelined", "reader"); kind {
	case "reader":
		return readRange(ctx, t.DB, app.Prefix([]byte("s/")))
	case "pipelined":
		c.blind, c.pipelined, options = true, true, []app.TxnOption{app.Pipelined(), app.BufferSize(1)}
	default:
		options = draw(w, nil, nil, []app.TxnOption{app.TwoPhaseOnly()}, []app.TxnOption{app.CacheTxnReads()},
			[]app.TxnOption{app.ReplicaRead(app.Mixed)})
		if c.pessimistic = draw(w, false, false, true); c.pessimistic {
			options = append(options, app.Pessimistic())
		}
		if c.serializable = kind == "serializable"; c.serializable {
			options = append(options, app.Serializable())
		}
		c.blind = !c.serializable && draw(w, true, false)
	}
	err := l.transact(ctx, t, c, options)
	if errors.Is(err, app.ErrConflict) || errors.Is(err, app.ErrKeyExists) || errors.Is(err, app.ErrLocked) {
		return nil
	}
	return err
}

// transact runs one attempt of a transaction, and records it.
func (l *serializableLoad) transact(
	ctx context.Context, t *load.Task, c *serializableCaller, options []app.TxnOption,
) (err error) {
	w := t.World
	done := check.Txn{Task: t.Name, Began: w.Now()}
	if c.tx, err = t.DB.Begin(ctx, options...); err != nil {
		return err
	}
	done.Start, done.Receipt = c.tx.StartTS(), receiptOf(c.tx.StartTS())
	if err = c.run(ctx); err == nil && len(c.written) > 0 {
		err = c.tx.Put([]byte(done.Receipt), []byte("r"))
	}
	if err != nil {
		_ = c.tx.Rollback(ctx) // the locks are also released if ctx has ended
		return err
	}
	if c.serializable { // before the commit, during which the client may crash
		l.serial = append(l.serial, check.SerializableTxn{Start: done.Start, Reads: c.reads})
	}
	own := len(l.serial) - 1
	_, err = c.tx.Commit(ctx)
	switch {
	case !c.serializable:
	case err == nil && len(c.written) == 0:
		l.serial[own].From, l.serial[own].To = done.Start, w.Allocated()+1
	case err == nil:
		l.validated++
	case errors.Is(err, app.ErrConflict):
		l.refused++
	}
	// A late flush can lock a key after its transaction was rolled back, which the checks of l.txns do not allow.
	if len(c.written) > 0 && (err == nil || !c.pipelined) {
		l.recordOutcome(done, err)
	}
	return err
}

func (l *serializableLoad) recordOutcome(done check.Txn, err error) {
	done.Ended, done.Note = l.world.Now(), fmt.Sprint(err)
	switch app.OutcomeOf(err) {
	case app.Committed:
		done.Outcome = check.Committed
		l.tally.Committed++
	case app.Aborted:
		done.Outcome = check.Aborted
		l.tally.Aborted++
	case app.Unknown:
		l.world.CallerLeft(done.Start)
		l.tally.Unknown++
	}
	l.txns = append(l.txns, done)
}

// serializableCaller makes the calls of one transaction, on keys that are close to each other.
type serializableCaller struct {
	world                                       *sim.World
	tx                                          *app.Txn
	serializable, pessimistic, pipelined, blind bool
	near                                        int
	// written has the keys in the write buffer. reads has the results that have come from the stores.
	written map[int]bool
	reads   []check.Read
}

func (c *serializableCaller) someKey() int {
	return (c.near + c.world.Choose(sim.SiteWorkload, 4)) % serializableKeys
}

// run makes up to three reads and up to two writes. Some transactions also read after their writes.
func (c *serializableCaller) run(ctx context.Context) error {
	calls := draw(c.world, "rw", "rrw", "rrrww", "rwr", "rr", "ruw", "iw")
	if c.blind {
		calls = draw(c.world, "w", "ww")
	}
	for _, call := range calls {
		var err error
		switch k := c.someKey(); call {
		case 'r':
			err = draw(c.world, c.get, c.get, c.exists, c.batchGet, c.scan, c.scan, c.getForUpdate)(ctx, k)
		case 'w':
			err = c.write(k)
		case 'u':
			err = c.undoWrite(ctx, k)
		case 'i':
			err = c.insertAndDelete(k)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (c *serializableCaller) write(k int) error {
	c.written[k] = true
	if value := draw(c.world, "x", "y", ""); value != "" {
		return c.tx.Put(serializableKey(k), []byte(value))
	}
	return c.tx.Delete(serializableKey(k))
}

// undoWrite reads and writes a key, and rolls back to a savepoint before the read.
func (c *serializableCaller) undoWrite(ctx context.Context, k int) error {
	savepoint := c.tx.Savepoint()
	if err := c.get(ctx, k); err != nil {
		return err
	}
	return errors.Join(c.tx.Put(serializableKey(k), []byte("undone")), savepoint.Rollback())
}

// insertAndDelete makes the commit require that a key is absent, without locking it.
func (c *serializableCaller) insertAndDelete(k int) error {
	c.saw(k, nil, false, true)
	c.written[k] = true
	if err := c.tx.Insert(serializableKey(k), []byte("inserted")); err != nil {
		return err
	}
	return c.tx.Delete(serializableKey(k))
}

func (c *serializableCaller) saw(k int, value []byte, found, keysOnly bool) {
	if !c.written[k] {
		c.reads = append(c.reads, check.Read{
			Key: string(serializableKey(k)), Found: found, Value: string(value), Unseen: keysOnly,
		})
	}
}

func (c *serializableCaller) sawValue(k int, value []byte, err error) error {
	if err != nil && !errors.Is(err, app.ErrNotFound) {
		return err
	}
	c.saw(k, value, err == nil, false)
	return nil
}

func (c *serializableCaller) get(ctx context.Context, k int) error {
	value, err := c.tx.Get(ctx, serializableKey(k))
	return c.sawValue(k, value, err)
}

// getForUpdate does not wait for a lock, so that the workload has no deadlocks.
func (c *serializableCaller) getForUpdate(ctx context.Context, k int) error {
	if !c.pessimistic {
		return c.get(ctx, k)
	}
	value, err := c.tx.GetForUpdate(ctx, serializableKey(k), app.NoWait())
	return c.sawValue(k, value, err)
}

func (c *serializableCaller) exists(ctx context.Context, k int) error {
	found, err := c.tx.Exists(ctx, serializableKey(k))
	if err == nil {
		c.saw(k, nil, found, true)
	}
	return err
}

func (c *serializableCaller) batchGet(ctx context.Context, k int) error {
	other := (k + serializableKeys/2) % serializableKeys
	pairs, err := c.tx.BatchGet(ctx, [][]byte{serializableKey(k), serializableKey(other)})
	if err != nil {
		return err
	}
	for _, k := range []int{k, other} {
		value, err := pairs.Get(serializableKey(k))
		c.saw(k, value, err == nil, false)
	}
	return nil
}

// scan reads five keys in either direction. It may end at its first or second pair, by Limit or by leaving the loop.
func (c *serializableCaller) scan(ctx context.Context, k int) error {
	keys := []int{k, k + 1, k + 2, k + 3, k + 4}
	options := []app.ScanOption{app.Range(serializableKey(k), serializableKey(k+len(keys)))}
	most, keysOnly := draw(c.world, 0, 1, 2), draw(c.world, false, false, true)
	if most > 0 && draw(c.world, true, false) {
		options = append(options, app.Limit(most))
	}
	if keysOnly {
		options = append(options, app.KeysOnly())
	}
	if draw(c.world, false, true) {
		options = append(options, app.Reverse())
		slices.Reverse(keys)
	}
	var pairs []app.KV
	for kv, err := range c.tx.Scan(ctx, options...) {
		if err != nil {
			return err
		}
		if pairs = append(pairs, kv); len(pairs) == most {
			break
		}
	}
	stopped := most > 0 && len(pairs) == most
	for _, k := range keys {
		switch {
		case len(pairs) > 0 && bytes.Equal(pairs[0].Key, serializableKey(k)):
			c.saw(k, pairs[0].Value, true, keysOnly)
			pairs = pairs[1:]
		case len(pairs) > 0 || !stopped:
			c.saw(k, nil, false, keysOnly)
		}
	}
	return nil
}
