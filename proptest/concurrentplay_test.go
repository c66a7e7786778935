package proptest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/adapters/sim/mvcc"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

const (
	// unrest is how long faults happen to a workload.
	unrest = 2 * time.Second
	// persistence is the deadline of calls whose callers do not give up early.
	persistence = 10 * time.Second
	// settling is more than clients need to clean up after faults, and than the TTL of a GC barrier.
	settling = 6 * time.Minute
)

// run is a workload on a cluster, and what became of it.
type run struct {
	*player
	present []string
	recipe  *recipe
	events  []event
	// names has the transactions by their start timestamps, ids those that have told their IDs.
	names map[ports.Timestamp]string
	ids   []app.TxnID
	// records are the commit records of each key in the end, those of locks among them.
	records map[string][]mvcc.Write
	// wrong is what only the running cluster shows: requests that no client may send, and what is left in the end.
	wrong []string
}

// runWorkload runs a workload on a new cluster.
func runWorkload(w *workload) *run {
	p, err := newPlayer(&w.setup, nil)
	if err != nil {
		panic(err) // every setup that is drawn makes a cluster
	}
	defer p.w.Close()
	r := &run{
		player: p, present: w.present, recipe: w.recipe, names: map[ports.Timestamp]string{},
		records: map[string][]mvcc.Write{},
	}
	p.w.OnViolation(func(v sim.Violation) { r.wrong = append(r.wrong, v.String()) })
	p.w.After(p.w.Now().Add(unrest), p.w.Heal)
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
		r.records[k] = slices.DeleteFunc(slices.Clone(p.w.Engine().Writes([]byte(k))),
			func(w mvcc.Write) bool { return w.Kind == ports.KindRollback })
	}
	if err != nil {
		r.wrong = append(r.wrong, err.Error())
	}
	return r
}

// load writes the keys that exist at first.
func (r *run) load() error {
	ctx, cancel := embed.Context(r.w, patience)
	defer cancel()
	return r.dbs[0].Update(ctx, func(_ context.Context, tx *app.Txn) (err error) {
		r.names[tx.StartTS()] = "load"
		for _, k := range r.present {
			err = errors.Join(err, tx.Put([]byte(k), []byte(same)))
		}
		return err
	})
}

// runCallers gives each caller a task, and waits for all.
func (r *run) runCallers(parent *sim.Task, callers []action) {
	running := len(callers)
	for _, a := range callers {
		r.w.Go(a.who, func(task *sim.Task) {
			if task.Sleep(a.pause); a.verb == "abort" {
				r.operate(task, &a)
			} else {
				r.transact(task, &a)
			}
			running--
			parent.Unpark()
		})
	}
	for running > 0 {
		parent.Park()
	}
}

// finish notes what the callers have left, asks for outcomes, and closes the clients.
func (r *run) finish(task *sim.Task) error {
	r.w.Heal()
	ctx, cancel := embed.Context(r.w, settling+patience)
	defer cancel()
	for _, db := range r.dbs { // starts the one operation that lasts as long as its client: that of the GC barrier
		if err := db.Update(ctx, func(context.Context, *app.Txn) error { return nil }, app.HoldGC()); err != nil {
			return err
		}
	}
	task.Sleep(settling)
	state, err := r.dbs[0].Admin().GCState(ctx)
	if err != nil {
		return err
	}
	r.wrong = append(r.wrong, r.leftovers(state.Barriers)...)
	for _, id := range r.ids {
		r.inquire("resolve-outcome", id, r.dbs[1].ResolveOutcome)
	}
	_, err = r.dbs[0].Admin().ResolveLocks(ctx, app.KeyRange{}, r.w.Allocated())
	if n := len(r.w.Locks()); n > 0 {
		r.wrong = append(r.wrong, fmt.Sprintf("%d locks are left after ResolveLocks", n))
	}
	return errors.Join(err, r.closeClients())
}

// leftovers lists operations, GC barriers and locks. After faults locks may be left to expire, and so may those of a
// pipelined transaction whose outcome is unknown.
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

// operate aborts the transactions that have a lock on a key, at once or after a while.
func (r *run) operate(task *sim.Task, a *action) {
	ctx, cancel := embed.Context(r.w, persistence)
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
			scribble(append(l.Secondaries, l.Key)...)
		}
	}
	task.Sleep(a.wait)
	for _, id := range ids {
		r.inquire("abort-txn", id, db.AbortTxn)
	}
}

// inquire makes a call that returns the outcome of a transaction.
func (r *run) inquire(verb string, id app.TxnID, ask func(context.Context, app.TxnID) (app.Commit, error)) {
	ctx, cancel := embed.Context(r.w, patience)
	defer cancel()
	e := event{txn: id.StartTS, began: r.w.Now()}
	e.step = step{who: "operator", verb: verb, args: []string{r.names[id.StartTS], string(id.Primary)}}
	e.commit, e.err = ask(ctx, id)
	scribble(id.Primary)
	r.record(&e)
}

// record adds an event to the history, and overwrites the keys in its error.
func (r *run) record(e *event) {
	var failure *app.Error
	if errors.As(e.err, &failure) {
		scribble(failure.Key)
		for _, w := range failure.WaitChain {
			scribble(w.Key)
		}
	}
	e.ended, e.after = r.w.Now(), r.newest(e)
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

// scribble overwrites memory, as the program may that owns it.
func scribble(owned ...[]byte) {
	for _, b := range owned {
		for i := range b {
			b[i] = '#'
		}
	}
	clear(owned)
}

// take returns a copy of what a call has returned, and overwrites the original.
func take(b []byte) string {
	defer scribble(b)
	return string(b)
}

// caller makes the calls of one transaction.
type caller struct {
	*run
	task      *sim.Task
	name      string
	tx        *app.Txn
	savepoint *app.Savepoint
	reads     ports.Timestamp
}

// errGivenUp ends a statement or a transaction by the caller's decision.
var errGivenUp = errors.New("given up")

// transact runs a transaction to its end.
func (r *run) transact(task *sim.Task, a *action) {
	opts := flagged(&a.step, map[string]app.TxnOption{
		"causal": app.CausalConsistency(), "two-phase": app.TwoPhaseOnly(), "fail-on-lock": app.FailOnLock(),
		"defer-uniqueness": app.DeferUniqueness(), "hold-gc": app.HoldGC(), "pipelined": app.Pipelined(),
	})
	if a.pessimistic() {
		opts = append(opts, app.Pessimistic())
	}
	ctx, cancel := embed.Context(r.w, time.Hour) // a pipelined transaction ends with it
	defer cancel()
	began := r.w.Now()
	tx, err := r.dbs[a.at].Begin(ctx, append(opts, app.BufferSize(16))...)
	if err != nil {
		r.wrong = append(r.wrong, fmt.Sprintf("%s cannot begin: %v", a.who, err))
		return
	}
	r.names[tx.StartTS()] = a.who
	r.record(&event{step: a.step, txn: tx.StartTS(), began: began, reads: tx.StartTS()})
	c := caller{run: r, task: task, name: a.who, tx: tx, reads: tx.StartTS()}
	if c.perform(a.body, "") != nil {
		_ = c.perform([]action{act("rollback", nil)}, "")
	}
}

// perform makes calls, except those with the flag skip, until one of them ends the statement or the transaction.
func (c *caller) perform(calls []action, skip string) error {
	for _, a := range calls {
		if a.has(skip) {
			continue
		}
		c.task.Sleep(a.pause)
		e := event{step: a.step, began: c.w.Now()}
		e.before = c.newest(&e)
		limits := step{within: cmp.Or(a.within, persistence), cancel: a.cancel}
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

// report records an event with the read timestamp, which a Lock of no keys returns.
func (c *caller) report(e *event) {
	if none, err := c.tx.Lock(context.Background(), nil); err == nil {
		c.reads = none.TS
	}
	e.who, e.txn, e.reads = c.name, c.tx.StartTS(), c.reads
	c.record(e)
}

func (c *caller) remember(id app.TxnID) {
	id.Primary = []byte(take(id.Primary))
	c.ids = append(c.ids, id)
}

// call makes one call, and overwrites all that it has passed and received.
func (c *caller) call(ctx context.Context, a *action, e *event) (err error) {
	keys := bytesOf(a.args)
	defer scribble(keys...)
	switch a.verb {
	case "put", "insert":
		value := []byte(same)
		if !a.has(same) {
			value = fmt.Appendf(nil, "v%d", len(c.events))
		}
		defer scribble(value)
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
		defer scribble(r.Start, r.End)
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
	case "flush":
		return c.tx.Flush(ctx)
	case "statement":
		return c.statement(ctx, a)
	case "commit":
		e.commit, err = c.tx.Commit(ctx)
	case "rollback":
		return c.tx.Rollback(ctx)
	default:
		return c.fetch(ctx, keys, e)
	}
	return err
}

func (c *caller) statement(ctx context.Context, a *action) error {
	skip := "again"
	return c.tx.Statement(ctx, func(context.Context) error {
		c.report(&event{step: step{verb: "run"}, began: c.w.Now()})
		err := c.perform(a.body, skip)
		if skip = "first"; err == nil && a.has("fail") {
			return errGivenUp
		}
		return err
	})
}

// fetch makes a call that reads or locks keys. An absent key is no error.
func (c *caller) fetch(ctx context.Context, keys [][]byte, e *event) (err error) {
	var pairs app.Pairs
	var value []byte
	note := func(kv app.KV) { e.pairs[take(kv.Key)] = cmp.Or(take(kv.Value), exists) }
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
			if err = failure; err == nil {
				note(kv)
			}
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
