package proptest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// TestRecipesMakeProgress runs the manual's recipes concurrently on a healthy cluster, each retried as the manual says.
// Every recipe must succeed within progressBound, lose no increment, and keep its invariant. One client may be distant,
// while the other commits a hot key as fast as it can.
func TestRecipesMakeProgress(t *testing.T) {
	divideChecks(t, 4)
	rapid.Check(t, func(t *rapid.T) {
		w := rapid.Custom(drawJobs).Draw(t, "jobs")
		if err := w.run(); err != nil {
			t.Fatal(err)
		}
	})
}

// progressBound is several times the duration of all jobs of a workload, if they run one after the other.
const progressBound = 5 * time.Second

// counters are the keys that jobs increment. Their rows refer to parentKey, which never changes. guardKey is the key
// that every [recipe] locks.
var counters = []string{"k1", "k2", "k3"}

const parentKey, guardKey = "parent", "c"

// jobs is a workload of transactions that must all commit.
type jobs struct {
	setup setup
	// distance delays each lock request of the second client.
	distance time.Duration
	// hot is the key that the first client locks and commits continuously, or "".
	hot    string
	recipe *recipe
	list   []job
}

// job is one call of Update.
type job struct {
	name   string
	client int
	delay  time.Duration
	opts   []app.TxnOption
	// adds holds a counter's key for each increment that the job commits.
	adds []string
	run  func(context.Context, *jobTxn) error
}

// jobTxn is one attempt of a job.
type jobTxn struct {
	*app.Txn
	db   *app.Client
	task *sim.Task
}

// GoString describes the workload for rapid.
func (w *jobs) GoString() string {
	text := fmt.Sprintf("%s; distance %v; hot key %q; %s", w.setup, w.distance, w.hot, w.recipe.name)
	for _, j := range w.list {
		text += fmt.Sprintf("\nclient %d after %v: %s", j.client+1, j.delay, j.name)
	}
	return text
}

func drawJobs(t *rapid.T) *jobs {
	w := &jobs{
		setup: setup{
			fast: pick(t, true, true, false), splits: pick(t, nil, nil, []string{"b", "k2"}),
			seed: rapid.Uint64Range(0, 1<<20).Draw(t, "seed"),
		},
		distance: pick(t, 0, 5*ms, 20*ms), hot: pick(t, "", "", "k1", "k2", guardKey), recipe: pick(t, recipes...),
	}
	for range pick(t, 2, 3, 4, 5) {
		j := pick(t, w.drawCounter, w.drawCounter, w.drawStatements, w.drawStatements, w.drawChange)(t)
		j.client, j.delay = pick(t, 0, 1, 1), pick(t, 0, 5*ms, 20*ms, 50*ms)
		w.list = append(w.list, j)
	}
	return w
}

var pessimisticTxn = []app.TxnOption{app.Pessimistic()}

// drawCounter draws the guide's counter, for one or several keys, and possibly after a read or in a Statement.
func (w *jobs) drawCounter(t *rapid.T) job {
	keys := pick(t, counters[:1], counters[1:2], counters[:2], counters)
	reads, inStatement := oneIn(t, 3), oneIn(t, 4)
	return job{
		name: fmt.Sprintf("increment %v, after a read: %t, in a Statement: %t", keys, reads, inStatement),
		opts: pessimisticTxn, adds: keys,
		run: func(ctx context.Context, tx *jobTxn) error {
			if reads {
				if _, err := tx.Get(ctx, []byte(parentKey)); err != nil {
					return err
				}
			}
			if inStatement {
				return tx.Statement(ctx, func(ctx context.Context) error { return increment(ctx, tx.Txn, keys...) })
			}
			return increment(ctx, tx.Txn, keys...)
		},
	}
}

func increment(ctx context.Context, tx *app.Txn, keys ...string) error {
	pairs, err := tx.BatchGetForUpdate(ctx, bytesOf(keys))
	for _, kv := range pairs {
		err = errors.Join(err, tx.Put(kv.Key, plus(kv.Value, 1)))
	}
	return err
}

// plus adds to a counter's value. A value that is no number counts as 0.
func plus(value []byte, delta int) []byte {
	n, _ := strconv.Atoi(string(value))
	return strconv.AppendInt(nil, int64(n+delta), 10)
}

// sqlUpdate is a statement of an SQL engine that adds delta to a counter. If delta is 0, its entry is Unchanged.
type sqlUpdate struct {
	key   string
	delta int
	// pause precedes the statement. sharesParent makes it check a foreign key.
	pause        time.Duration
	sharesParent bool
	// readCommitted selects Advance instead of LockAt.
	readCommitted bool
	// thrifty locks neither unchanged entries nor the key of a conflict. That suffices for a key that is not hot.
	thrifty bool
}

// drawStatements draws the transaction of an SQL engine.
func (w *jobs) drawStatements(t *rapid.T) job {
	j, selects, readCommitted, first := job{opts: pessimisticTxn}, oneIn(t, 2), oneIn(t, 3), pick(t, counters...)
	var statements []sqlUpdate
	for range pick(t, 1, 2, 2, 3) {
		s := sqlUpdate{
			key: pick(t, first, first, pick(t, counters...)), delta: pick(t, 0, 1), pause: pick(t, 0, 30*ms, 60*ms),
			readCommitted: readCommitted,
		}
		s.sharesParent, s.thrifty = s.delta > 0 && oneIn(t, 2), s.key != w.hot && !oneIn(t, 3)
		if statements = append(statements, s); s.delta > 0 {
			j.adds = append(j.adds, s.key)
		}
	}
	j.name = fmt.Sprintf("statements %+v, after a SELECT: %t", statements, selects)
	j.run = func(ctx context.Context, tx *jobTxn) (err error) {
		if selects {
			_, err = tx.Snapshot().Get(ctx, []byte(parentKey))
		}
		for i := 0; i < len(statements) && err == nil; i++ {
			tx.task.Sleep(statements[i].pause)
			err = statements[i].run(ctx, tx)
		}
		return err
	}
	return j
}

// run is the manual's runStatement.
func (s *sqlUpdate) run(ctx context.Context, tx *jobTxn) error {
	start := tx.Savepoint()
	for {
		err := s.attempt(ctx, tx, start)
		if err == nil {
			return start.Release()
		}
		var e *app.Error
		if undoErr := start.Rollback(); undoErr != nil || !errors.As(err, &e) || e.Code != app.ErrConflict || !e.CallOnly {
			return errors.Join(err, undoErr)
		}
		if !s.thrifty {
			_, _ = tx.GetForUpdate(ctx, e.Key) // the next attempt reports any failure
		}
	}
}

// attempt executes the statement, and locks its writes as the manual's lockWrites does.
func (s *sqlUpdate) attempt(ctx context.Context, tx *jobTxn, start app.Savepoint) error {
	snap, at, err := s.snapshot(ctx, tx)
	if err != nil {
		return err
	}
	key := []byte(s.key)
	value, err := snap.Get(ctx, key)
	if err != nil {
		return err
	}
	own, err := tx.Written(key)
	changed := err == nil && own.Marks&app.Unchanged == 0
	if err == nil {
		value = own.Value
	}
	if err = tx.Put(key, plus(value, s.delta)); err == nil && s.delta == 0 && !changed {
		err = tx.Mark(key, app.Unchanged, 0)
	}
	if err == nil && s.sharesParent {
		_, err = tx.Lock(ctx, [][]byte{[]byte(parentKey)}, app.Shared(), at)
	}
	if err != nil {
		return err
	}
	var keys [][]byte
	for w, err := range start.Writes() {
		if err != nil {
			return err
		}
		if !s.thrifty || w.Marks&app.Unchanged == 0 {
			keys = append(keys, w.Key)
		}
	}
	_, err = tx.Lock(ctx, keys, at)
	return err
}

// snapshot returns the snapshot that an attempt reads, and the option of its lock calls, which may be nil.
func (s *sqlUpdate) snapshot(ctx context.Context, tx *jobTxn) (*app.Snapshot, app.LockOption, error) {
	if s.readCommitted {
		_, err := tx.Advance(ctx)
		return tx.Snapshot(), nil, err
	}
	snap, err := tx.db.Snapshot(ctx)
	if err != nil {
		return nil, nil, err
	}
	return snap, app.LockAt(snap.TS()), nil
}

// drawChange draws a transaction that follows the workload's recipe against write skew. A hot guard key needs a
// pessimistic lock before the first read.
func (w *jobs) drawChange(t *rapid.T) job {
	rows := pick(t, "ab", "ba")
	c := pick(t, w.recipe.changes(rows[:1], rows[1:])...)
	early := w.hot == guardKey || oneIn(t, 2)
	j := job{}
	var mode app.LockOption
	if w.hot == guardKey || !oneIn(t, 3) {
		if j.opts = pessimisticTxn; c.shared && !early {
			mode = app.Shared()
		}
	}
	j.name = fmt.Sprintf("%+v, pessimistic: %t, locks first: %t", c, j.opts != nil, early)
	j.run = func(ctx context.Context, tx *jobTxn) error {
		guard := func() error {
			_, err := tx.Lock(ctx, [][]byte{[]byte(guardKey)}, mode)
			return err
		}
		if early {
			if err := guard(); err != nil {
				return err
			}
		}
		for _, k := range slices.Concat(c.present, c.absent) {
			if found, err := tx.Exists(ctx, []byte(k)); err != nil || found != slices.Contains(c.present, k) {
				return err
			}
		}
		var err error
		for _, k := range c.put {
			err = errors.Join(err, tx.Put([]byte(k), []byte(initialValue)))
		}
		for _, k := range c.delete {
			err = errors.Join(err, tx.Delete([]byte(k)))
		}
		return errors.Join(err, guard())
	}
	return j
}

// run runs the jobs on a new cluster, and returns what they have violated.
func (w *jobs) run() (err error) {
	p, err := newPlayer(&w.setup, nil)
	if err != nil {
		return err
	}
	defer p.w.Close()
	r := &run{
		player: p, recipe: w.recipe, names: map[ports.Timestamp]string{},
		present: slices.Concat(w.recipe.present, counters, []string{parentKey}),
	}
	p.w.OnViolation(func(v sim.Violation) { r.violations = append(r.violations, v.String()) })
	p.w.Intercept(ports.VerbPessimisticLock, func(x *sim.Exchange) {
		if x.Client == "c2" && w.distance > 0 {
			x.Delay(w.distance)
		}
	})
	added := map[string]int{}
	p.w.Go("jobs", func(task *sim.Task) {
		if err = r.load(); err == nil {
			err = w.runJobs(r, task, added)
			task.Sleep(cleanupTime)
			err = errors.Join(err, r.closeClients())
		}
		p.ended = true
	})
	if !p.w.Run(p.w.Now().Add(time.Hour), func() bool { return p.ended }) {
		return errors.New("a call does not return")
	}
	if err != nil {
		return err
	}
	p.history = historyOf(p, slices.Concat(hotKeys, counters))
	for _, k := range counters {
		if _, value := p.history.version(k, ports.MaxTimestamp); string(plus([]byte(value), 0)) != strconv.Itoa(added[k]) {
			err = errors.Join(err, fmt.Errorf("lost update: %s is %s after %d increments", k, value, added[k]))
		}
	}
	for _, wrong := range slices.Concat(r.checkRecipe(), r.violations) {
		err = errors.Join(err, errors.New(wrong))
	}
	return err
}

// runJobs runs each job in its own task, and commits the hot key until they have ended. It counts the increments.
func (w *jobs) runJobs(r *run, parent *sim.Task, added map[string]int) (failures error) {
	update := func(task *sim.Task, j *job) {
		ctx, cancel := embed.Context(r.w, progressBound)
		defer cancel()
		db := r.dbs[j.client]
		if err := db.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
			r.names[tx.StartTS()] = j.name
			return j.run(ctx, &jobTxn{Txn: tx, db: db, task: task})
		}, j.opts...); err != nil {
			failures = errors.Join(failures, fmt.Errorf("no progress: %s: %w", j.name, err))
		}
		for _, k := range j.adds {
			added[k]++
		}
	}
	running := len(w.list)
	for i := range w.list {
		r.w.Go(fmt.Sprint("job", i+1), func(task *sim.Task) {
			task.Sleep(w.list[i].delay)
			update(task, &w.list[i])
			running--
			parent.Unpark()
		})
	}
	writer := w.nearWriter()
	for running > 0 {
		if w.hot == "" {
			parent.Park()
		} else {
			update(parent, &writer)
		}
	}
	return failures
}

// nearWriter returns the job that increments the hot key, or commits a lock on it if it is the guard key.
func (w *jobs) nearWriter() job {
	j := job{name: "the near writer", opts: pessimisticTxn}
	if w.hot == guardKey {
		j.run = func(ctx context.Context, tx *jobTxn) error {
			_, err := tx.Lock(ctx, [][]byte{[]byte(guardKey)})
			return err
		}
		return j
	}
	j.adds = []string{w.hot}
	j.run = func(ctx context.Context, tx *jobTxn) error { return increment(ctx, tx.Txn, w.hot) }
	return j
}
