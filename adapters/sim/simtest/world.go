package simtest

import (
	"cmp"
	"context"
	"fmt"
	"runtime"
	"strings"
	"sync/atomic"
	"time"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/view"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/drive"
	"github.com/tikvx/tikvx/ports"
)

// Turmoil is how long [World.Wait] injects faults. Calm is how long the tasks may take to finish after that.
const (
	Turmoil = 5 * time.Second
	Calm    = time.Minute
)

// Epoch is the [sim.Config.Epoch] that makes PD's clock agree with time.Now in a test. A run starts at 2000-01-01 by
// time.Now, while PD's clock starts at 2026-01-01 by default.
const Epoch = 946684799000

// World is a test's handle to the simulated cluster of one run. It can be passed to testify's require and assert.
//
// The test's goroutine and the tasks may use the World and the clients at any time. Only one of them runs between two
// waits, so they need no synchronization as long as they share no state across a blocking call.
type World struct {
	sched   *scheduler
	sim     *sim.World
	chooser *runChooser
	seed    uint64
	// fast enables one-phase and async commit in the clients.
	fast bool
	// txns is nil unless the run has a recorder. order is nil unless the order of tasks is varied.
	txns   *view.Transactions
	order  *reorderer
	ctx    context.Context
	cancel context.CancelFunc
	// tasks is the set of running tasks.
	tasks map[*actor]bool
	// main is the actor that runs the test. parked is set while it waits for the tasks.
	main     *actor
	parked   bool
	clients  []*client
	failures []Failure
	// aborted is set when a failure has stopped the run.
	aborted bool
	// strict is set once Strict has been called.
	strict bool
	// serialOrder is set once RequireSerializable has been called.
	serialOrder atomic.Pointer[serialOrder]
	// waited is set once Wait has returned, and healedCounts holds the fault counts at that time. lateGo is the call stack
	// of the test's first World.Go call after that.
	waited       bool
	healedCounts sim.Counts
	lateGo       string
	// scripts has, for each script line, the stack of the call that added it.
	scripts []string
}

// client is a client of a run.
type client struct {
	*app.Client
	name    string
	driver  *drive.Driver
	witness readWitness
}

// unfinished returns one line for each operation that is running or that Close has abandoned.
func (c *client) unfinished() string {
	var b strings.Builder
	if c.driver == nil { // the test has replaced the client's host
		return ""
	}
	for _, op := range c.driver.Unfinished() {
		fmt.Fprintf(&b, "\n%s has not finished: %s", c.name, op)
	}
	return b.String()
}

// unfinished returns the unfinished operations of all clients. Only the running actor and the world goroutine may call
// it.
func (w *World) unfinished() string {
	var b strings.Builder
	for _, c := range w.clients {
		b.WriteString(c.unfinished())
	}
	return b.String()
}

func newWorld(w *sim.World, sched *scheduler, chooser *runChooser, p plan) *World {
	ctx, cancel := context.WithCancel(context.Background())
	world := &World{
		sched: sched, sim: w, chooser: chooser, seed: p.seed, fast: p.fast, ctx: ctx, cancel: cancel,
		tasks: map[*actor]bool{},
	}
	if p.reorders {
		world.order = &reorderer{w: world}
	}
	w.OnViolation(func(v sim.Violation) {
		world.fail("violation", "%s", v)
		world.aborted = true
	})
	return world
}

// Client opens another client, which acts as a separate process with its own connections and caches. It is closed at
// the end of the run. The name appears in traces and pictures.
func (w *World) Client(name string, opts ...app.ClientOption) *app.Client {
	w.sched.enter()
	process := w.sim.Client(name)
	return w.open(process, process, opts)
}

// open opens the client of a process. The caller must have called [scheduler.enter].
func (w *World) open(process *sim.Client, timers ports.Timers, opts []app.ClientOption) *app.Client {
	name := process.Name()
	c := &client{name: name}
	host := drive.Host{
		NewWaiter: func() drive.Waiter { return &waiter{sched: w.sched} },
		Direct:    true,
		Enter:     w.sched.enter,
		AwaitTurn: w.sched.awaitTurn,
		Stopwatch: w.sched.now,
		Go:        w.sched.spawn,
		Started:   func(d *drive.Driver) { c.driver = d },
	}
	c.witness.w, c.witness.client = w, c
	own := []app.ClientOption{
		app.WithHost(host), app.WithSeed(w.seed + uint64(len(w.clients))), app.WithPanics(),
		app.WithHooks(&c.witness),
	}
	if w.fast {
		own = append(own, app.FastCommits())
	}
	if w.order != nil {
		own = append(own, app.WithHooks(w.order))
	}
	if w.txns != nil {
		own = append(own, app.WithHooks(commitReporter{w, name}))
	}
	db, err := app.New(app.Ports{
		Network: process, Oracle: process, Placement: process, Timers: timers, Close: process.Close,
	}, append(own, opts...)...)
	if err != nil {
		w.fail("check", "client %s: %v", name, err)
		w.FailNow()
	}
	c.Client, w.clients = db, append(w.clients, c)
	return db
}

// Go starts a task, whose context is cancelled at the end of the run. If the task returns an error, the run fails, so
// the task must handle expected errors such as an unknown outcome itself. Fault injection starts with the first task.
// Before that the cluster is healthy.
//
// Goroutines that the application starts itself are scheduled like tasks, and are exposed to the same faults. Wait does
// not wait for them.
func (w *World) Go(name string, f func(ctx context.Context) error) {
	w.sched.enter()
	w.chooser.begin()
	byTest := w.sched.self() == w.main
	a := w.sched.addActor(name)
	a.started, a.task = callers(), true
	if w.waited && byTest {
		w.lateGo = cmp.Or(w.lateGo, a.started)
	}
	w.tasks[a] = true
	go w.sched.runActor(a, func() error { return f(w.ctx) }, func(err error, panicked any, stack []byte) {
		delete(w.tasks, a)
		switch {
		case panicked != nil:
			w.fail("panic", "%s: %v\n%s", name, panicked, stack)
			w.aborted = true
		case err != nil:
			w.failAt(a.started, "error", "%s: %v", name, err)
			w.aborted = true
		default:
			w.sim.Logf("## %s has ended", name)
		}
		if w.order != nil {
			w.order.ended(a)
		}
		w.unpark()
	})
}

// Wait injects faults for [Turmoil] or until every task has finished. It then heals the cluster and waits for the
// tasks. A task that has not finished after [Calm] fails the run. Code after Wait runs on a healthy cluster, including
// tasks of a later [World.Go].
func (w *World) Wait() { w.WaitFor(Turmoil, Calm) }

// WaitFor is like [World.Wait], with the given durations.
func (w *World) WaitFor(turmoil, calm time.Duration) {
	w.sched.enter()
	if w.sched.self() != w.main {
		w.fail("check", "Wait was called by a task: only the test function may call it")
		w.FailNow()
	}
	w.park(turmoil)
	if !w.sim.Healed() {
		w.sim.Heal()
	}
	if w.park(calm) || w.order != nil && w.order.giveUp() && w.park(calm) {
		if !w.waited {
			w.waited, w.healedCounts = true, w.sim.Counts()
		}
		return
	}
	operations := w.unfinished()
	for _, a := range w.sched.all() {
		if w.tasks[a] {
			w.failAt(a.started, "stuck", "%s has not ended %v after the cluster was healed%s", a.name, calm, operations)
			operations = "" // list the operations only once
		}
	}
	w.FailNow()
}

// park waits up to limit for all tasks to finish, and reports whether they have.
func (w *World) park(limit time.Duration) bool {
	end := w.sim.Now().Add(limit)
	w.sim.After(end, w.unpark)
	for len(w.tasks) > 0 && w.sim.Now() < end {
		w.parked = true
		w.sched.suspend(w.main)
	}
	return len(w.tasks) == 0
}

func (w *World) unpark() {
	if w.parked {
		w.parked = false
		w.sched.schedule(w.main, w.sim.Now())
	}
}

// Context returns the context for the test's own calls. It is cancelled at the end of the run, before the clients
// are closed.
func (w *World) Context() context.Context { return w.ctx }

// Seed returns the run's seed. For a replay it is the transcript's seed.
func (w *World) Seed() uint64 { return w.seed }

// Choose returns a reproducible random number in [0, n) for the test's own choices, such as a key, an amount or a
// delay. Shrinking lowers it towards 0.
func (w *World) Choose(n int) int {
	w.sched.enter()
	return w.sim.Choose(sim.SiteWorkload, n)
}

// Script injects specific faults. For example, "lose-reply verb=Commit primary" drops the reply to the next commit of a
// primary key. See [sim.World.Script]. Scripts end when the cluster is healed. With -v, a passing test logs the lines
// that affected no request. With [World.Strict], such lines fail the test.
func (w *World) Script(text string) {
	w.sched.enter()
	err := w.sim.Script(text)
	w.attributeScripts()
	if err != nil {
		w.fail("check", "%v", err)
		w.FailNow()
	}
}

// Do calls f with the simulated cluster, to inject faults, split regions or inspect data. f must not block.
func (w *World) Do(f func(*sim.World)) {
	w.sched.enter()
	f(w.sim)
	w.attributeScripts()
}

// Logf writes a line to the trace, to the picture and to the transcript's Story.
func (w *World) Logf(format string, args ...any) {
	w.sched.enter()
	w.sim.Logf("## "+format, args...)
}

// NoErr fails the run and ends the caller's goroutine unless err is nil.
func (w *World) NoErr(err error) {
	if err != nil {
		w.Errorf("%v", err)
		w.FailNow()
	}
}

// Errorf marks the run as failed and lets it continue.
func (w *World) Errorf(format string, args ...any) {
	w.sched.enter()
	w.fail("check", format, args...)
}

// FailNow fails the run and exits the caller's goroutine. The run stops.
func (w *World) FailNow() {
	w.sched.enter()
	if len(w.failures) == 0 {
		w.fail("check", "the test called FailNow")
	}
	w.aborted = true
	runtime.Goexit()
}

// fail records a failure at the caller's position. The caller must have called [scheduler.enter].
func (w *World) fail(kind, format string, args ...any) {
	w.failAt(callers(), kind, format, args...)
}

// failAt records a failure with the call stack trace. If the message contains testify's own call stack, failAt records
// that stack instead.
func (w *World) failAt(trace, kind, format string, args ...any) {
	text, own := splitTestifyOutput(fmt.Sprintf(format, args...))
	f := Failure{Kind: kind, Text: text, Trace: cmp.Or(own, trace)}
	w.failures = append(w.failures, f)
	w.sim.Report(f.event())
}

// conclude runs after the test has returned. All remaining tasks must finish, all clients must close, and the reads of
// serializable transactions must match the stored data.
func (w *World) conclude() {
	w.Wait()
	w.cancel() // first, so that background goroutines see a cancelled context rather than a closed client
	ctx, cancel := context.WithTimeout(context.Background(), Calm)
	defer cancel()
	for i, db := range w.clients {
		if err := db.Close(ctx); err != nil {
			w.fail("stuck", "client %d was not closed %v after the cluster was healed: %v%s", i+1, Calm, err, db.unfinished())
		}
	}
	w.checkSerializable()
	w.checkSerialOrder()
}
