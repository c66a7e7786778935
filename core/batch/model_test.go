package batch_test

import (
	"fmt"
	"slices"
	"time"

	"github.com/tikvx/tikvx/core/batch"
	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/core/serial"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/core/txn"
	"github.com/tikvx/tikvx/ports"
)

// setting is what a model has besides its calls.
type setting struct {
	// linked makes each call's first run write a, so that the calls share a round whatever their programs do.
	linked  bool
	txnSize int
}

// model is one execution of some calls on a store. Their steps come in a chosen order, with chosen faults. All calls
// but the last have queued behind a holder of all keys, which has just left. Time stands still.
type model struct {
	setting
	queues batch.Queues
	calls  []*call
	rounds []*round
	stored []version
	// choose returns one of n choices. faults is the number of faults that may still happen.
	choose func(n int) int
	faults int
	// hasFault is set once one has happened. wrong is the first violation.
	hasFault bool
	wrong    string
	steps    []step
}

type call struct {
	batch.Call
	// known is the state that the caller knows of. last is its latest run, and runs their number.
	known batch.State
	last  *record
	runs  int
	// began is the number of commits before the call.
	began int
	// own is the run that may commit in a transaction of its own, and snapshot the version that it has read.
	own      *batch.Run
	snapshot int
	round    *round
	shared   *sharedRun
}

// round is what the client knows of a round.
type round struct {
	*batch.Round
	// snapshot is the version at start_ts, or -1 before the round has started. closeAt is when its goroutine wakes.
	snapshot int
	closeAt  ports.Instant
	commit   *batch.Commit
}

// step is a possible next event. subject is a call's name or a rival's program.
type step struct {
	name, subject string
	do            func()
}

const maxSteps = 100

// noLateCall in place of the last program means that all calls have queued.
const noLateCall program = "-"

func newModel(s setting, programs []program) *model {
	m := &model{setting: s, queues: batch.Queues{TxnSize: s.txnSize}, stored: []version{{data: data{1: "old"}}}}
	var holder batch.Call
	holder.Init(nil, 0, ports.Never)
	m.queues.Claim(&holder, summaryOf("pa pb pc"))
	for i, p := range programs {
		if p == noLateCall {
			break
		}
		c := &call{last: &record{name: string(rune('A' + i)), program: p}}
		c.Init(c, 0, ports.Instant(time.Hour))
		m.calls = append(m.calls, c)
		if i < len(programs)-1 {
			m.attempt(c)
		}
	}
	m.queues.Leave(&holder, 0)
	m.advance()
	return m
}

// summaryOf returns the summary of a program's run on an empty store.
func summaryOf(p program) *batch.Run {
	run := new(sharedRun)
	got := p.run("A", run)
	return run.summary(p, &got)
}

func (m *model) failf(format string, args ...any) {
	if m.wrong == "" {
		m.wrong = fmt.Sprintf(format, args...)
	}
}

func (m *model) current() data { return m.stored[len(m.stored)-1].data }

// execute runs all calls to their ends, and judges their results.
func (m *model) execute() {
	for steps := m.ordinarySteps(); len(steps) > 0 && m.wrong == ""; steps = m.ordinarySteps() {
		if m.take(steps); len(m.steps) > maxSteps {
			m.failf("the calls do not end")
		}
	}
	o := oracle{stored: m.stored}
	for _, c := range m.calls {
		c.last.counts = c.known != batch.Interrupted
		isStored := slices.ContainsFunc(m.stored, func(v version) bool { return slices.Contains(v.runs, c.last) })
		switch {
		case c.known == batch.Finished && !isStored:
			o.readers = append(o.readers, c.last)
		case c.known != batch.Finished && (!m.hasFault || c.known != batch.Unknown && c.known != batch.Interrupted):
			m.failf("%s ends as %v", c.last.name, c.known)
		}
	}
	if m.queues.Len() > 0 {
		m.failf("a key is still held or awaited")
	}
	if !o.explains() {
		m.failf("no order explains the results")
	}
}

// take takes one of the steps, or one of the faults.
func (m *model) take(steps []step) {
	ordinary := len(steps)
	if m.faults > 0 {
		steps = append(steps, m.faultySteps()...)
	}
	i := m.choose(len(steps))
	if i >= ordinary {
		m.faults, m.hasFault = m.faults-1, true
	}
	m.steps = append(m.steps, steps[i])
	steps[i].do()
	m.advance()
}

// advance passes the changes to the callers and rounds that are woken. The others learn nothing.
func (m *model) advance() {
	changes := m.queues.Advance(0)
	for _, started := range changes.Rounds {
		r := &round{Round: started, snapshot: -1}
		started.Driver, m.rounds = r, append(m.rounds, r)
		for _, c := range started.Calls() {
			c.Caller.(*call).round = r
		}
		if !started.IsShared() {
			r.snapshot, r.closeAt = 0, started.CloseAt()
		}
	}
	for _, due := range changes.Due {
		if r, _ := due.Driver.(*round); r != nil {
			r.closeAt = due.CloseAt()
		}
	}
	for _, woken := range changes.Calls {
		c := woken.Caller.(*call)
		if c.known = woken.State(); c != m.calls[len(m.calls)-1] { // the last call stays Ready until its run ends
			m.begin(c)
		}
	}
	for _, r := range slices.Clone(m.rounds) {
		if r.snapshot >= 0 && r.commit == nil && r.closeAt == 0 {
			m.close(r)
		}
	}
}

func (m *model) ordinarySteps() (steps []step) {
	for _, c := range m.calls {
		switch name := c.last.name; {
		case c.own != nil:
			steps = append(steps, step{"commit", name, func() { m.commitOwn(c) }})
		case c.known == batch.Outside, c.known == batch.Alone:
			steps = append(steps, step{"attempt", name, func() { m.attempt(c) }})
		case c.known == batch.BackingOff:
			steps = append(steps, step{"join", name, func() { m.join(c) }})
		case c.known == batch.Ready, c.known == batch.Running:
			steps = append(steps, step{"end", name, func() { m.end(c) }})
		}
	}
	for _, r := range m.rounds {
		if r.snapshot < 0 {
			steps = append(steps, step{name: "start", do: func() { m.start(r) }})
		} else if r.commit != nil {
			steps = append(steps, step{name: "commit", do: func() { m.finish(r, m.apply(r)) }})
		}
	}
	return steps
}

func (m *model) faultySteps() (steps []step) {
	for _, c := range m.calls {
		if c.runs > 0 && c.known < batch.Finished {
			steps = append(steps, step{"leave", c.last.name, func() { m.leave(c); c.known = c.State() }})
		}
		if c.own != nil {
			steps = append(steps, step{"meet a lock", c.last.name, func() { m.abortOwn(c, keyOf(0), true) }})
		}
	}
	for _, r := range m.rounds {
		steps = append(steps, m.faultsOf(r)...)
	}
	for _, p := range []program{"pa", "pb"} {
		steps = append(steps, step{"rival", string(p), func() {
			m.commitAlone(&record{name: "R", program: p, isRival: true, counts: true}, 0)
		}})
	}
	return steps
}

func (m *model) faultsOf(r *round) []step {
	unknown, overdue := batch.Result{Outcome: txn.Outcome{Kind: txn.Unknown}}, aborted(sm.FailDeadline, nil)
	switch {
	case r.snapshot < 0:
		return []step{{name: "get no start_ts", do: func() { m.finish(r, overdue) }}}
	case r.commit == nil:
		return []step{{name: "time out", do: func() { m.close(r) }}}
	}
	silent, locked := overdue, aborted(sm.FailConflict, &serial.Change{Key: r.commit.Primary})
	silent.Unanswered = []ports.KeyRange{{Start: r.commit.Primary, End: key.Next(r.commit.Primary)}}
	return []step{
		{name: "lose the response", do: func() { m.apply(r); m.finish(r, unknown) }},
		{name: "lose the request", do: func() { m.finish(r, unknown) }},
		{name: "abort", do: func() { m.finish(r, overdue) }},
		{name: "abort beside a silent region", do: func() { m.finish(r, silent) }},
		{name: "abort at a held lock", do: func() { m.finish(r, locked) }},
	}
}

func (m *model) leave(c *call) {
	c.own = nil
	m.queues.Leave(&c.Call, 0)
}

// finishCall lets a call return the result of its last run.
func (m *model) finishCall(c *call) {
	m.leave(c)
	c.known = batch.Finished
}

// newRun begins the record of a run.
func (m *model) newRun(c *call) {
	if c.runs++; c.runs == 1 {
		c.began = len(m.stored) - 1
	}
	c.last = &record{name: c.last.name, program: c.last.program, minCommits: c.began}
	if c.last.program.has("t") {
		c.last.minCommits = len(m.stored) - 1
	}
}

// attempt runs a call's function in a transaction of its own, and claims its keys.
func (m *model) attempt(c *call) {
	m.newRun(c)
	tx := &sharedRun{snapshot: m.current(), outside: m.current()}
	r := c.last
	r.result = r.program.run(r.name, tx)
	run := tx.summary(r.program, &r.result)
	switch {
	case m.linked && c.runs == 1:
		run = summaryOf("pa")
	case run.Failed || run.Writes.Len()+run.Locks.Len() == 0:
		m.finishCall(c)
		return
	}
	if m.queues.Claim(&c.Call, run); c.State() != batch.Queued {
		c.own, c.snapshot = run, len(m.stored)-1
	}
	c.known = c.State()
}

// commitOwn commits a call's own transaction. Calls that take turns do not conflict with each other.
func (m *model) commitOwn(c *call) {
	conflicts := m.commitAlone(c.last, c.snapshot)
	if conflicts == 0 {
		m.finishCall(c)
		return
	}
	if !m.hasFault && !m.linked {
		m.failf("%s conflicts without a fault", c.last.name)
	}
	m.abortOwn(c, conflicts.first(), false)
}

func (m *model) abortOwn(c *call, key []byte, isLocked bool) {
	c.own = nil
	m.queues.Abort(&c.Call, batch.Conflict{Key: key, IsLocked: isLocked}, 0)
	c.known = c.State()
}

// commitAlone runs a transaction on a snapshot, and commits it unless it conflicts. It returns the keys of conflicts.
func (m *model) commitAlone(r *record, snapshot int) keySet {
	var next version
	r.result, next = r.after(m.stored[snapshot].data, m.current())
	conflicts := m.touchedSince(snapshot) & next.touched
	if next.runs = []*record{r}; conflicts == 0 && next.touched != 0 {
		m.stored = append(m.stored, next)
	}
	return conflicts
}

func (m *model) touchedSince(snapshot int) (keys keySet) {
	for _, v := range m.stored[snapshot+1:] {
		keys |= v.touched
	}
	return keys
}

func (m *model) join(c *call) {
	if c.State() == batch.BackingOff {
		m.queues.Join(&c.Call)
	}
	c.known = c.State()
}

func (m *model) start(r *round) {
	r.Start(0)
	r.snapshot, r.closeAt = len(m.stored)-1, r.CloseAt()
}

func (m *model) begin(c *call) {
	if c.State() == batch.Ready {
		c.shared = &sharedRun{snapshot: m.stored[c.round.snapshot].data, earlier: c.Begin()}
	}
	c.known = c.State()
}

func (m *model) end(c *call) {
	if m.begin(c); c.known != batch.Running {
		return
	}
	m.newRun(c)
	r := c.last
	c.shared.outside = m.current()
	r.result = r.program.run(r.name, c.shared)
	run := c.shared.summary(r.program, &r.result)
	if r.panicked && !c.shared.earlier.ExcusesPanic(run.NeedsOwnTxn) {
		m.finishCall(c)
		return
	}
	run.NeedsOwnTxn = run.NeedsOwnTxn || r.panicked
	r.isShared = true
	m.queues.End(&c.Call, 0, run)
	c.known = c.State()
}

func (m *model) close(r *round) {
	if r.commit = r.Close(0); r.commit == nil {
		m.rounds = slices.DeleteFunc(m.rounds, func(other *round) bool { return other == r })
		m.advance()
	}
}

func (m *model) finish(r *round, result batch.Result) {
	random := sm.NewRand(1)
	m.rounds = slices.DeleteFunc(m.rounds, func(other *round) bool { return other == r })
	r.Finish(0, &result, &random)
}

func aborted(code sm.FailureCode, cause *serial.Change) batch.Result {
	return batch.Result{Outcome: txn.Outcome{Kind: txn.Aborted, Failure: sm.Failure{Code: code}}, Cause: cause}
}

// apply commits a round as the stores would.
func (m *model) apply(r *round) batch.Result {
	commit, old := r.commit, m.current()
	next, writes := version{data: old}, commit.Writes.View()
	for at := writes.Ascend(ports.KeyRange{}); at.Valid(); at.Next() {
		if k := indexOf(at.Key()); at.Inserted() && old[k] != "" {
			return aborted(sm.FailKeyExists, &serial.Change{Key: at.Key()})
		} else if !at.Inserted() || !at.Deleted() {
			next.data[k], next.touched = string(at.Value()), next.touched|1<<k
		}
	}
	for k := range old {
		if commit.Locks.Commits(keyOf(k)) {
			next.touched |= 1 << k
		}
	}
	if conflicts := m.touchedSince(r.snapshot) & next.touched; conflicts != 0 {
		return aborted(sm.FailConflict, &serial.Change{Key: conflicts.first()})
	}
	m.checkTerms(commit, next.touched)
	if change, ok := commit.Reads.Verify(old.pairs); !ok {
		if len(m.stored)-1 == r.snapshot {
			m.failf("the validation fails without another commit")
		}
		return aborted(sm.FailConflict, &change)
	}
	for _, c := range commit.Calls {
		next.runs = append(next.runs, c.Caller.(*call).last)
	}
	m.stored = append(m.stored, next)
	return batch.Result{Outcome: txn.Outcome{Kind: txn.Committed}}
}

// checkTerms checks what apply takes for granted.
func (m *model) checkTerms(commit *batch.Commit, locked keySet) {
	if len(commit.Primary) == 0 || locked&(1<<indexOf(commit.Primary)) == 0 {
		m.failf("the primary is not locked")
	}
	params := txn.Params{Causal: true}
	if commit.Terms.Apply(&params); params.Causal {
		m.failf("commit_ts can precede a run's timestamp")
	}
	if !params.Shared || !params.FailOnLock {
		m.failf("the commit cannot abort at one call's lock or region")
	}
}

// String lists the steps, the calls' results and the stored versions.
func (m *model) String() (text string) {
	for _, s := range m.steps {
		text += fmt.Sprintln(s.name, s.subject)
	}
	for _, c := range m.calls {
		text += fmt.Sprintf("%s (%s) is %v: %+v\n", c.last.name, c.last.program, c.known, c.last.result)
	}
	for _, v := range m.stored {
		text += fmt.Sprintf("%q\n", v.data)
	}
	return text
}
