package proptest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/adapters/sim/mvcc"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

const (
	// workloadFaultPeriod is how long faults are injected into a workload.
	workloadFaultPeriod = 2 * time.Second
	// workloadTimeout is the timeout of a workload's calls that have no short deadline.
	workloadTimeout = 10 * time.Second
	// settleTime exceeds both the time that clients need to clean up after faults and the TTL of a GC barrier.
	settleTime = 6 * time.Minute
)

// run is one execution of a workload on a cluster, with its results.
type run struct {
	*player
	present []string
	recipe  *recipe
	events  []event
	// names maps each start_ts to the transaction's name. ids holds the transaction IDs that callers have obtained.
	names map[ports.Timestamp]string
	ids   []app.TxnID
	// records holds each key's final commit records, including records of kind Lock.
	records map[string][]mvcc.Write
	// lastRecord holds the timestamp of each key's newest record, which may also be a rollback.
	lastRecord map[string]ports.Timestamp
	// violations holds the problems that only the running cluster shows: illegal requests, and leftovers at the end.
	violations []string
}

// runWorkload runs a workload on a new cluster.
func runWorkload(w *workload) *run {
	p, err := newPlayer(&w.setup, nil)
	if err != nil {
		panic(err) // every generated setup is valid
	}
	defer p.w.Close()
	r := &run{
		player: p, present: w.present, recipe: w.recipe, names: map[ports.Timestamp]string{},
		records: map[string][]mvcc.Write{}, lastRecord: map[string]ports.Timestamp{},
	}
	p.watchPrimaries()
	p.w.OnViolation(func(v sim.Violation) { r.violations = append(r.violations, v.String()) })
	p.w.After(p.w.Now().Add(workloadFaultPeriod), p.w.Heal)
	p.w.Go("workload", func(task *sim.Task) {
		if err = r.load(); err == nil {
			r.runCallers(task, w.callers)
			err = r.finish(task)
		}
		p.ended = true
	})
	if !p.w.Run(p.w.Now().Add(time.Hour), func() bool { return p.ended }) {
		err = errors.New("a call does not return")
	}
	p.history = historyOf(p, hotKeys)
	for _, k := range hotKeys {
		for _, w := range p.w.Engine().Writes([]byte(k)) {
			r.lastRecord[k] = max(r.lastRecord[k], w.CommitTS)
		}
		r.records[k] = slices.DeleteFunc(slices.Clone(p.w.Engine().Writes([]byte(k))),
			func(w mvcc.Write) bool { return w.Kind == ports.KindRollback })
	}
	if err != nil {
		r.violations = append(r.violations, err.Error())
	}
	return r
}

// load writes the keys that exist at the start.
func (r *run) load() error {
	ctx, cancel := embed.Context(r.w, defaultTimeout)
	defer cancel()
	return r.dbs[0].Update(ctx, func(_ context.Context, tx *app.Txn) (err error) {
		r.names[tx.StartTS()] = "load"
		for _, k := range r.present {
			err = errors.Join(err, tx.Put([]byte(k), []byte(initialValue)))
		}
		return err
	})
}

// runCallers runs each caller in its own task and waits for all of them.
func (r *run) runCallers(parent *sim.Task, callers []action) {
	running := len(callers)
	for _, a := range callers {
		r.w.Go(a.who, func(task *sim.Task) {
			if task.Sleep(a.delay); a.verb == "abort" {
				r.runOperator(task, &a)
			} else {
				r.runTxn(task, &a)
			}
			running--
			parent.Unpark()
		})
	}
	for running > 0 {
		parent.Park()
	}
}

// finish records leftovers, resolves the transactions' outcomes and closes the clients.
func (r *run) finish(task *sim.Task) error {
	r.w.Heal()
	ctx, cancel := embed.Context(r.w, settleTime+defaultTimeout)
	defer cancel()
	for _, db := range r.dbs { // start the GC barrier operation; no other operation lives as long as its client
		if err := db.Update(ctx, func(context.Context, *app.Txn) error { return nil }, app.HoldGC()); err != nil {
			return err
		}
	}
	task.Sleep(settleTime)
	state, err := r.dbs[0].Admin().GCState(ctx)
	if err != nil {
		return err
	}
	r.violations = append(r.violations, r.leftovers(state.Barriers)...)
	for _, id := range r.ids {
		r.queryOutcome("resolve-outcome", id, r.dbs[1].ResolveOutcome)
	}
	_, err = r.dbs[0].Admin().ResolveLocks(ctx, app.KeyRange{}, r.w.Allocated())
	if n := len(r.w.Locks()); n > 0 {
		r.violations = append(r.violations, fmt.Sprintf("%d locks are left after ResolveLocks", n))
	}
	return errors.Join(err, r.closeClients())
}

// leftovers lists the remaining operations, GC barriers and locks. Locks may be left to expire after faults, or if a
// pipelined transaction's outcome is unknown.
func (r *run) leftovers(barriers []app.Barrier) (left []string) {
	for i, db := range r.dbs {
		if n := db.Usage().Operations - 1; n > 0 {
			left = append(left, fmt.Sprintf("%d operations are left in client %d", n, i))
		}
	}
	for _, b := range barriers {
		if b.TTL > 0 {
			left = append(left, fmt.Sprintf("a GC barrier of %s is left", r.names[b.TS]))
		}
	}
	if r.setup.faults != 0 {
		return left
	}
	for _, l := range r.w.Locks() {
		did := func(f func(event) bool) bool {
			return slices.ContainsFunc(r.events, func(e event) bool { return e.txn == l.StartTS && f(e) })
		}
		if !did(func(e event) bool { return e.has("pipelined") }) ||
			!did(func(e event) bool { return e.verb == "commit" && app.OutcomeOf(e.err) == app.Unknown }) {
			left = append(left, fmt.Sprintf("a lock of %s is left on %s", r.names[l.StartTS], l.Key))
		}
	}
	return left
}

// runOperator aborts the transactions that hold a lock on a key, immediately or after a delay.
func (r *run) runOperator(task *sim.Task, a *action) {
	ctx, cancel := embed.Context(r.w, workloadTimeout)
	defer cancel()
	var ids []app.TxnID
	db := r.dbs[a.at]
	for lock, err := range db.Admin().Locks(ctx, app.PrefixRange([]byte(a.args[0])), ports.MaxTimestamp) {
		if err != nil {
			return
		}
		for _, l := range append(lock.Shared, lock) {
			if len(l.Shared) == 0 {
				ids = append(ids, app.TxnID{StartTS: l.StartTS, Primary: []byte(take(l.Primary))})
			}
			overwriteBuffers(append(l.Secondaries, l.Key)...)
		}
	}
	task.Sleep(a.wait)
	for _, id := range ids {
		r.queryOutcome("abort-txn", id, db.AbortTxn)
	}
}

// queryOutcome makes and records a call that returns a transaction's outcome.
func (r *run) queryOutcome(verb string, id app.TxnID, ask func(context.Context, app.TxnID) (app.Commit, error)) {
	ctx, cancel := embed.Context(r.w, defaultTimeout)
	defer cancel()
	e := event{txn: id.StartTS, began: r.w.Now(),
		step: step{who: "operator", verb: verb, args: []string{r.names[id.StartTS], string(id.Primary)}}}
	e.commit, e.err = ask(ctx, id)
	overwriteBuffers(id.Primary)
	r.record(&e)
}

// record adds an event to the history, and overwrites the keys in the event's error.
func (r *run) record(e *event) {
	if failure, ok := errors.AsType[*app.Error](e.err); ok {
		overwriteBuffers(failure.Key)
		for _, w := range failure.WaitChain {
			overwriteBuffers(w.Key)
		}
	}
	e.ended, e.after, e.allocated = r.w.Now(), r.newest(e), r.w.Allocated()
	r.events = append(r.events, *e)
}

// newest returns the commit timestamps of the newest stored versions of the keys that a call reads or locks.
func (r *run) newest(e *event) map[string]ports.Timestamp {
	newest := map[string]ports.Timestamp{}
	for _, k := range e.keys() {
		if versions := r.w.Versions([]byte(k)); len(versions) > 0 {
			newest[k] = versions[0].CommitTS
		}
	}
	return newest
}

func (e *event) keys() []string {
	if e.verb == "scan" {
		return hotKeys
	}
	return e.args
}

// overwriteBuffers overwrites buffers, as the application that owns them may do.
func overwriteBuffers(owned ...[]byte) {
	for _, b := range owned {
		for i := range b {
			b[i] = '#'
		}
	}
	clear(owned)
}

// take copies a buffer that a call returned, and overwrites the original.
func take(b []byte) string {
	defer overwriteBuffers(b)
	return string(b)
}

// caller makes the calls of one transaction.
type caller struct {
	*run
	task      *sim.Task
	name      string
	tx        *app.Txn
	savepoint *app.Savepoint
	readTS    ports.Timestamp
}

// errGivenUp is the error with which the caller itself abandons a statement or a transaction.
var errGivenUp = errors.New("given up")

// runTxn runs a transaction until it commits or rolls back.
func (r *run) runTxn(task *sim.Task, a *action) {
	opts := optionsFromFlags(&a.step, map[string]app.TxnOption{
		"causal": app.CausalConsistency(), "two-phase": app.TwoPhaseOnly(), "fail-on-lock": app.FailOnLock(),
		"defer-uniqueness": app.DeferUniqueness(), "hold-gc": app.HoldGC(), "pipelined": app.Pipelined(),
		"serializable": app.Serializable(), "block-readers": app.BlockReaders(),
	})
	if a.pessimistic() {
		opts = append(opts, app.Pessimistic())
	}
	ctx, cancel := embed.Context(r.w, time.Hour) // a pipelined transaction ends when this context ends
	defer cancel()
	began := r.w.Now()
	engineOpts, lease := a.engineOptions()
	tx, err := r.dbs[a.at].Begin(ctx, append(slices.Concat(opts, engineOpts), app.BufferSize(16))...)
	if err != nil {
		r.violations = append(r.violations, fmt.Sprintf("%s cannot begin: %v", a.who, err))
		return
	}
	r.names[tx.StartTS()] = a.who
	r.record(&event{step: a.step, txn: tx.StartTS(), began: began, readTS: tx.StartTS(), lease: lease})
	c := caller{run: r, task: task, name: a.who, tx: tx, readTS: tx.StartTS()}
	if c.perform(a.body, "") != nil {
		_ = c.perform([]action{act("rollback", nil)}, "")
	}
}

// perform makes the calls in order, except calls that have the flag named by skip. It stops at the first call that ends
// the statement or the transaction.
func (c *caller) perform(calls []action, skip string) error {
	for _, a := range calls {
		if a.has(skip) {
			continue
		}
		c.task.Sleep(a.delay)
		e := event{step: a.step, began: c.w.Now()}
		e.before = c.newest(&e)
		limits := step{within: cmp.Or(a.within, workloadTimeout), cancel: a.cancel}
		ctx, cancel := c.context(&limits)
		e.err = c.call(ctx, &a, &e)
		cancel()
		if id, unknown := app.TxnIDOf(e.err); unknown {
			c.remember(id)
		}
		c.report(&e)
		switch {
		case e.err != nil && a.has("must"):
			return e.err
		case a.has("present") && len(e.pairs) == 0, a.has("absent") && len(e.pairs) > 0:
			return errGivenUp
		}
	}
	return nil
}

// report records an event together with the read timestamp. It gets that timestamp from a Lock call without keys.
func (c *caller) report(e *event) {
	if none, err := c.tx.Lock(context.Background(), nil); err == nil {
		c.readTS = none.TS
	}
	e.who, e.txn, e.readTS = c.name, c.tx.StartTS(), c.readTS
	c.record(e)
}

func (c *caller) remember(id app.TxnID) {
	id.Primary = []byte(take(id.Primary))
	c.ids = append(c.ids, id)
}

// call makes one call, and then overwrites all buffers that it passed and received.
func (c *caller) call(ctx context.Context, a *action, e *event) (err error) {
	keys := bytesOf(a.args)
	defer overwriteBuffers(keys...)
	switch a.verb {
	case "put", "insert":
		value := []byte(initialValue)
		if !a.has(initialValue) {
			value = fmt.Appendf(nil, "v%d", len(c.events))
		}
		defer overwriteBuffers(value)
		e.args, e.flags = []string{a.args[0], string(value)}, nil
		if a.verb == "insert" {
			return c.tx.Insert(keys[0], value)
		}
		return c.tx.Put(keys[0], value)
	case "delete":
		e.flags = nil
		return c.tx.Delete(keys[0])
	case "delete-range":
		r := app.PrefixRange(keys[0])
		defer overwriteBuffers(r.Start, r.End)
		return c.tx.DeleteRange(ctx, r)
	case "savepoint":
		savepoint := c.tx.Savepoint()
		c.savepoint = &savepoint
	case "undo":
		if c.savepoint == nil {
			return errGivenUp
		}
		return c.savepoint.Rollback()
	case "id":
		var id app.TxnID
		if id, err = c.tx.ID(); err == nil {
			c.remember(id)
		}
	case "advance":
		_, err = c.tx.Advance(ctx)
	case "unchanged":
		return c.tx.Mark(keys[0], app.Unchanged, 0)
	case "flush":
		return c.tx.Flush(ctx)
	case "statement":
		return c.statement(ctx, a)
	case "commit":
		e.commit, err = c.tx.Commit(ctx)
	case "rollback":
		return c.tx.Rollback(ctx)
	default:
		return c.fetch(ctx, keys, a.body, e)
	}
	return err
}

func (c *caller) statement(ctx context.Context, a *action) error {
	skip := "again"
	return c.tx.Statement(ctx, func(context.Context) error {
		c.report(&event{verb: "run", began: c.w.Now()})
		err := c.perform(a.body, skip)
		if skip = "first"; err == nil && a.has("fail") {
			return errGivenUp
		}
		return err
	})
}

// performInScan makes calls after the first pair of a scan, if their keys lie ahead of it. It first reports the scan so
// far as one that was abandoned, so that the history has that read before these calls.
func (c *caller) performInScan(calls []action, scan *event) {
	if len(calls) == 0 || len(scan.pairs) != 1 || calls[0].args[0] <= slices.Collect(maps.Keys(scan.pairs))[0] {
		return
	}
	begun := *scan
	begun.pairs, begun.err = maps.Clone(scan.pairs), errGivenUp
	c.report(&begun)
	_ = c.perform(calls, "") // these calls have no flag that ends the transaction
}

// fetch makes a call that reads or locks keys. An absent key is not an error. body holds the calls of a scan's loop.
func (c *caller) fetch(ctx context.Context, keys [][]byte, body []action, e *event) (err error) {
	if e.has("at") {
		return c.lockAt(ctx, keys, e)
	}
	var pairs app.Pairs
	var value []byte
	note := func(kv app.KV) { e.pairs[take(kv.Key)] = cmp.Or(take(kv.Value), unknownValue) }
	e.pairs = map[string]string{}
	switch e.verb {
	case "get":
		value, err = c.tx.Get(ctx, keys[0])
	case "get-for-update":
		value, err = c.tx.GetForUpdate(ctx, keys[0], e.lockOptions()...)
	case "batch-get":
		pairs, err = c.tx.BatchGet(ctx, keys)
	case "batch-get-for-update":
		pairs, err = c.tx.BatchGetForUpdate(ctx, keys, e.lockOptions()...)
	case "lock":
		var locked app.Locked
		locked, err = c.tx.Lock(ctx, keys, e.lockOptions()...)
		pairs = locked.Pairs
	case "scan":
		for kv, failure := range c.tx.Scan(ctx) {
			if err = failure; err != nil {
				break
			}
			note(kv)
			c.performInScan(body, e)
		}
	}
	if value != nil {
		note(app.KV{Key: []byte(e.args[0]), Value: value})
	}
	for _, kv := range pairs {
		note(kv)
	}
	clear(pairs)
	if errors.Is(err, app.ErrNotFound) {
		return nil
	}
	if len(e.pairs) == 0 && (err != nil || e.verb == "lock" && !e.wantsValues() && !e.has("existence")) {
		e.pairs = nil
	}
	return err
}
