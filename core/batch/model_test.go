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

// model is one execution of some calls on a store. The steps of their first batch come in a chosen order, with chosen
// faults. The calls that try again meet neither. Time stands still.
type model struct {
	config batch.Config
	calls  []*call
	stored []version
	// choose returns one of n choices. faults is the number of faults that may still happen.
	choose func(n int) int
	faults int
	// hasFault is set once one has happened. wrong is the first violation.
	hasFault bool
	wrong    string
	steps    []step

	batch    *batch.Batch
	isClosed bool
	commit   *batch.Commit
	// start is the index of the batch's snapshot.
	start   int
	retries []*batch.Batch
}

type call struct {
	batch.Call
	// known is the state that the caller knows of. run and last belong to its latest run.
	known batch.State
	run   *sharedRun
	last  *record
	// isLazy is set if the call stays Ready until its run ends.
	isLazy bool
}

// step is a possible next event. subject is a call's name or a rival's program.
type step struct {
	name, subject string
	do            func()
}

func newModel(config batch.Config, programs []program) *model {
	m := &model{config: config, stored: []version{{data: data{1: "old"}}}}
	for i, p := range programs {
		c := &call{last: &record{name: string(rune('A' + i)), program: p}, isLazy: i == len(programs)-1}
		c.Init(c, 0, ports.Instant(time.Hour))
		m.calls = append(m.calls, c)
	}
	return m
}

func (m *model) failf(format string, args ...any) {
	if m.wrong == "" {
		m.wrong = fmt.Sprintf(format, args...)
	}
}

func (m *model) current() data { return m.stored[len(m.stored)-1].data }

// execute runs all calls to their ends, and judges their results.
func (m *model) execute() {
	for batches := 0; m.nextBatch() && m.wrong == ""; batches++ {
		if batches > 8 {
			m.failf("the calls do not end")
		}
		m.runBatch()
		m.choose, m.faults = func(int) int { return 0 }, 0
	}
	o := oracle{serializable: m.config.Serializable, stored: m.stored}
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
	if !o.explains() {
		m.failf("no order explains the results")
	}
}

// nextBatch runs the calls that must run alone, and selects a batch for the others.
func (m *model) nextBatch() bool {
	fresh := batch.New(&m.config)
	for _, c := range m.calls {
		if c.known == batch.Postponed {
			if apart := c.JoinLane(&m.config, 0); apart != nil {
				m.enqueue(apart)
			}
			c.known = c.State()
		}
		switch {
		case c.known == batch.Postponed && c.MayJoin(0, &m.config.Pace) && fresh.Add(&c.Call, 0):
			c.known = batch.Queued
		case c.known == batch.Postponed, c.known == batch.Alone:
			c.known, c.last = batch.Finished, &record{name: c.last.name, program: c.last.program}
			m.commitAlone(c.last, len(m.stored)-1)
		}
	}
	if len(fresh.Calls()) > 0 {
		m.retries = append(m.retries, fresh)
	}
	if len(m.retries) == 0 {
		return false
	}
	m.batch, m.retries, m.isClosed = m.retries[0], m.retries[1:], false
	return true
}

func (m *model) enqueue(batches ...*batch.Batch) {
	for _, b := range batches {
		if !slices.Contains(m.retries, b) {
			m.retries = append(m.retries, b)
		}
	}
}

// commitAlone runs a transaction on a snapshot, and commits it unless it conflicts.
func (m *model) commitAlone(r *record, snapshot int) {
	var next version
	r.result, next = r.after(m.stored[snapshot].data, m.current())
	if next.runs = []*record{r}; m.touchedSince(snapshot)&next.touched == 0 {
		m.stored = append(m.stored, next)
	}
}

func (m *model) touchedSince(snapshot int) (keys keySet) {
	for _, v := range m.stored[snapshot+1:] {
		keys |= v.touched
	}
	return keys
}

// runBatch lets a rival commit directly after start_ts or after the batch. Each other moment is like one of these.
func (m *model) runBatch() {
	b, nothing := m.batch, []step{{do: func() {}}}
	b.Seal()
	m.take(nothing, func() []step { return append(m.leaves(), step{name: "dissolve", do: b.Dissolve}) })
	if !slices.ContainsFunc(b.Calls(), func(c *batch.Call) bool { return c.State() == batch.Queued }) {
		return
	}
	m.start = len(m.stored) - 1
	b.Start(0)
	m.take(nothing, m.rivals)
	for steps := m.ordinarySteps(); len(steps) > 0; steps = m.ordinarySteps() {
		m.take(steps, m.faultySteps)
	}
	m.take(nothing, m.rivals)
}

// take takes one of the steps, or one of the faults. It then passes the new states to the callers that are woken.
func (m *model) take(steps []step, faults func() []step) {
	ordinary := len(steps)
	if m.faults > 0 {
		steps = append(slices.Clip(steps), faults()...)
	}
	i := m.choose(len(steps))
	if i >= ordinary {
		m.faults, m.hasFault = m.faults-1, true
	}
	m.steps = append(m.steps, steps[i])
	steps[i].do()
	for _, woken := range m.batch.TakeChanged() {
		woken.Caller.(*call).known = woken.State()
	}
	for _, c := range m.calls {
		if c.known == batch.Ready && !c.isLazy {
			m.begin(c)
		}
	}
}

func (m *model) ordinarySteps() (steps []step) {
	for _, c := range m.calls {
		if c.known == batch.Ready || c.known == batch.Running {
			steps = append(steps, step{"end", c.last.name, func() { m.end(c) }})
		}
	}
	if !m.isClosed && m.batch.CloseAt() == 0 {
		steps = append(steps, step{name: "close", do: m.close})
	}
	if m.commit != nil {
		steps = append(steps, step{name: "commit", do: func() { m.finish(m.apply()) }})
	}
	return steps
}

func (m *model) faultySteps() []step {
	steps := m.leaves()
	if !m.isClosed && m.batch.CloseAt() != 0 {
		steps = append(steps, step{name: "close early", do: m.close})
	}
	if m.commit == nil {
		return steps
	}
	unknown, overdue := batch.Result{Outcome: txn.Outcome{Kind: txn.Unknown}}, aborted(sm.FailDeadline, nil)
	silent := overdue
	silent.Unanswered = []ports.KeyRange{{Start: m.commit.Primary, End: key.Next(m.commit.Primary)}}
	locked := heldLock(m.commit.Primary, time.Minute)
	return append(steps,
		step{name: "lose the response", do: func() { m.apply(); m.finish(unknown) }},
		step{name: "lose the request", do: func() { m.finish(unknown) }},
		step{name: "abort", do: func() { m.finish(overdue) }},
		step{name: "abort beside a silent region", do: func() { m.finish(silent) }},
		step{name: "abort at a held lock", do: func() { m.finish(locked) }})
}

func (m *model) leaves() (steps []step) {
	for _, c := range m.calls {
		if c.known > batch.Postponed && c.known < batch.Finished {
			steps = append(steps, step{"leave", c.last.name, func() { c.Leave(0); c.known = c.State() }})
		}
	}
	return steps
}

func (m *model) rivals() (steps []step) {
	for _, p := range []program{"pa", "pb"} {
		steps = append(steps, step{"rival", string(p), func() {
			m.commitAlone(&record{name: "R", program: p, isRival: true, counts: true}, 0)
		}})
	}
	return steps
}

func (m *model) begin(c *call) {
	c.run, c.known = &sharedRun{snapshot: m.stored[m.start].data, earlier: c.Begin()}, batch.Running
}

func (m *model) end(c *call) {
	if c.known == batch.Ready {
		m.begin(c)
	}
	r := &record{name: c.last.name, program: c.last.program}
	if r.result = r.program.run(r.name, c.run); r.program.has("t") {
		r.minCommits = len(m.stored) - 1
	}
	c.End(0, c.run.summary(r.program, r.result))
	c.last, c.known = r, c.State()
}

func (m *model) close() { m.commit, m.isClosed = m.batch.Close(0), true }

func (m *model) finish(r batch.Result) {
	random := sm.NewRand(1)
	m.commit = nil
	m.enqueue(m.batch.Finish(0, &r, &random)...)
}

func aborted(code sm.FailureCode, cause *serial.Change) batch.Result {
	return batch.Result{Outcome: txn.Outcome{Kind: txn.Aborted, Failure: sm.Failure{Code: code}}, Cause: cause}
}

// heldLock is the result of a commit that has met the lock of a transaction of the given age.
func heldLock(key []byte, age time.Duration) batch.Result {
	r := aborted(sm.FailConflict, &serial.Change{Key: key})
	r.Outcome.Failure.Wait = sm.Wait{Holder: 1, Seen: ports.ComposeTimestamp(age.Milliseconds(), 1)}
	return r
}

// apply commits the batch as the stores would.
func (m *model) apply() batch.Result {
	commit, old := m.commit, m.current()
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
		if m.touchedSince(m.start)&next.touched&(1<<k) != 0 {
			return aborted(sm.FailConflict, &serial.Change{Key: keyOf(k)})
		}
	}
	if len(commit.Primary) == 0 || next.touched&(1<<indexOf(commit.Primary)) == 0 {
		m.failf("the primary is not locked")
	}
	if change, ok := commit.Reads.Verify(old.pairs); !ok {
		if len(m.stored)-1 == m.start {
			m.failf("the validation fails without a rival")
		}
		return aborted(sm.FailConflict, &change)
	}
	for _, c := range commit.Calls {
		next.runs = append(next.runs, c.Caller.(*call).last)
	}
	m.stored = append(m.stored, next)
	return batch.Result{Outcome: txn.Outcome{Kind: txn.Committed}}
}

// String lists the steps, the calls' results and the stored versions.
func (m *model) String() (text string) {
	for _, s := range m.steps {
		if s.name != "" {
			text += fmt.Sprintln(s.name, s.subject)
		}
	}
	for _, c := range m.calls {
		text += fmt.Sprintf("%s (%s) is %v: %+v\n", c.last.name, c.last.program, c.known, c.last.result)
	}
	for _, v := range m.stored {
		text += fmt.Sprintf("%q\n", v.data)
	}
	return text
}
