package serial

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/tikvx/tikvx/core/fanout"
	"github.com/tikvx/tikvx/core/lock"
	"github.com/tikvx/tikvx/core/read"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// Validation is a child machine that repeats a transaction's reads at one timestamp, on the leaders, and compares the
// results.
//
//	idle ──Start──▶ reading ──all results are the same─────────────────▶ finished
//	                   └──a result differs, a read fails, cancel──failure──▲
//
// Workers run in parallel. Each reads a list of keys with a [read.BatchGet], or a range with one [read.ScanPage] after
// another. These machines resolve locks and check the GC safe point. After a failure no further response is awaited.
// Not safe for concurrent use.
type Validation struct {
	keys   []KeyRead   `fp:"shared"`
	ranges []RangeRead `fp:"shared"`
	state  validationState
	spec   Spec
	// nextKey and nextRange are the indexes of the first reads that no worker has taken.
	nextKey, nextRange int
	// workers run the reads in parallel. The event tokens of workers[i] begin with i+1. busy is the set of the workers
	// that are reading, and load is the sum of their loads.
	workers []worker
	busy    fanout.Set
	load    int
	failure sm.FailureRef
	change  Change
}

type validationState uint8

const (
	validationIdle validationState = iota
	validationReading
	validationFinished
)

var validationStates = [...]string{
	validationIdle: "idle", validationReading: "reading", validationFinished: "finished",
}

// Spec describes one run of a [Validation].
type Spec struct {
	// StartTS identifies the transaction, whose locks the reads bypass. TS is the read timestamp.
	StartTS, TS ports.Timestamp
	// Unlocked is set if the transaction holds no locks, so that no transaction can be waiting for it.
	Unlocked   bool
	Attributes ports.Attributes
	Deadline   ports.Instant
}

// worker validates keys[from:to] with batch, or ranges[from] with page. An idle worker has neither machine.
type worker struct {
	from, to int
	batch    *read.BatchGet
	page     *read.ScanPage
	// found summarizes the range's pairs in the earlier pages, and bypass lists the locks that those have bypassed.
	found  summary
	bypass *lock.Bypass `fp:"shared"`
	// load is the number of bytes that the worker holds at one time, estimated from the original reads.
	load int
}

// A worker takes keys until it has maxBatchLoad bytes. No worker starts while the others hold maxLoad bytes, which
// bounds the memory of a large validation. A pair counts as at least minPairLoad bytes, so the number of pairs is
// bounded, too.
const (
	minPairLoad  = 1 << 10
	maxBatchLoad = 4 << 20
	maxLoad      = 4 * maxBatchLoad
)

// NewValidation returns a machine that validates the given reads. It takes over both slices. keys come from [Sorted].
func NewValidation(keys []KeyRead, ranges []RangeRead) *Validation {
	v := &Validation{keys: keys[:0], ranges: ranges}
	for _, k := range keys {
		if k.Result.kind == exists {
			v.ranges = append(v.ranges, k.asRange())
		} else {
			v.keys = append(v.keys, k)
		}
	}
	return v
}

// Start begins a validation, and discards everything that an earlier one has learnt.
func (v *Validation) Start(env *sm.Env, now ports.Instant, spec Spec, out *sm.Effects) {
	spec.Attributes.Replicas = nil // a leader has to see the read timestamp, and the locks that it is about to write
	*v = Validation{keys: v.keys, ranges: v.ranges, state: validationReading, spec: spec}
	if i := slices.IndexFunc(v.keys, func(k KeyRead) bool { return k.Contradicted() }); i >= 0 {
		v.failChanged(Change{Key: v.keys[i].Key})
	}
	v.advance(env, now, out)
}

// Done implements [sm.Machine].
func (v *Validation) Done() bool { return v.state == validationFinished }

// Failure returns the reason why a finished validation has not passed. It is [sm.FailConflict] if a read has changed,
// or if another transaction's lock may change the read's result.
func (v *Validation) Failure() sm.FailureRef { return v.failure }

// Changed returns the read that has caused [sm.FailConflict], and false after any other result.
func (v *Validation) Changed() (Change, bool) {
	return v.change, v.failure.Failed() && v.failure.OrNil().Code == sm.FailConflict
}

// PassedAt returns the timestamp at which all reads are true, or 0 unless the last validation has passed.
func (v *Validation) PassedAt() ports.Timestamp {
	if !v.Done() || v.failure.Failed() {
		return 0
	}
	return v.spec.TS
}

// Step implements [sm.Machine].
func (v *Validation) Step(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	env.Visit("serial.Validation", validationStates[v.state], ev.Kind)
	switch i := int(env.Hop(ev)) - 1; {
	case v.state != validationReading:
	case ev.Kind == ports.EventCancel:
		v.onCancel(env, ev, out)
	case v.busy.Has(i):
		v.stepWorker(env, ev, i, out)
		v.collect(env, ev.Now, i, out)
		v.advance(env, ev.Now, out)
	}
}

// onCancel stops all reads. The failure lists the attempts that were made.
func (v *Validation) onCancel(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	f := sm.Failure{Code: sm.FailCancelled}
	for i := v.busy.Next(0); i >= 0; i = v.busy.Next(i + 1) {
		v.stepWorker(env, ev, i, out)
		f.Join(v.workers[i].machine().Failure())
	}
	v.fail(f, Change{})
}

// readMachine is a [read.BatchGet] or a [read.ScanPage].
type readMachine interface {
	sm.Machine
	Failure() *sm.Failure
}

// machine returns the read of a busy worker.
func (w *worker) machine() readMachine {
	if w.batch != nil {
		return w.batch
	}
	return w.page
}

func (v *Validation) stepWorker(env *sm.Env, ev *ports.Event, i int, out *sm.Effects) {
	env.Enter(uint8(i + 1))
	if w := &v.workers[i]; w.batch != nil { // a call through an interface would move the event to the heap
		w.batch.Step(env, ev, out)
	} else {
		w.page.Step(env, ev, out)
	}
	env.Leave()
}

// advance gives reads to idle workers, and finishes when none is left.
func (v *Validation) advance(env *sm.Env, now ports.Instant, out *sm.Effects) {
	for v.state == validationReading {
		i := v.busy.Free(env.Knobs)
		if i < 0 || v.load >= maxLoad || v.nextKey == len(v.keys) && v.nextRange == len(v.ranges) {
			if v.busy.Empty() {
				v.state, v.workers = validationFinished, nil
			}
			return
		}
		if i == len(v.workers) {
			v.workers = append(v.workers, worker{})
		}
		v.workers[i] = v.take(env)
		v.busy.Add(i)
		v.load += v.workers[i].load
		v.stepWorker(env, &ports.Event{Kind: ports.EventStart, Now: now}, i, out)
		v.collect(env, now, i, out)
	}
}

// take returns a worker for the next keys or, once all keys are taken, for the next range.
func (v *Validation) take(env *sm.Env) worker {
	if v.nextKey == len(v.keys) {
		r := &v.ranges[v.nextRange]
		v.nextRange++
		limit := r.limit(env.Knobs.LongPage())
		return worker{from: v.nextRange - 1, page: v.newPage(r, r.Range, limit, nil), load: r.load(limit)}
	}
	w := worker{from: v.nextKey, batch: new(read.BatchGet)}
	for ; v.nextKey < len(v.keys) && w.load < maxBatchLoad; v.nextKey++ {
		w.load += v.keys[v.nextKey].load()
	}
	w.to = v.nextKey
	keys, options := make([][]byte, w.to-w.from), v.options()
	for i := range keys {
		keys[i] = v.keys[w.from+i].Key
		options.CommitTS = options.CommitTS || v.keys[w.from+i].Result.IsVersion()
	}
	w.batch.Init(keys, v.spec.TS, options, v.spec.Deadline)
	return w
}

// newPage returns a machine that reads the first page of rest. The previous page's machine is not reused, because
// effects of the current step may point into it.
func (v *Validation) newPage(r *RangeRead, rest ports.KeyRange, limit int, bypass *lock.Bypass) *read.ScanPage {
	page, options := new(read.ScanPage), v.options()
	options.Bypass = bypass
	page.Init(rest, v.spec.TS, limit, r.reverse, r.keysOnly, options, v.spec.Deadline)
	return page
}

// options returns the options of all reads. They do not fill the block cache: the original reads have done so, if the
// application wanted that.
func (v *Validation) options() read.Options {
	return read.Options{
		Attributes: v.spec.Attributes, NotFillCache: true, Committer: v.spec.StartTS, Unlocked: v.spec.Unlocked,
	}
}

// collect compares the result of worker i if its read has finished. It then frees the worker, or starts its next page.
func (v *Validation) collect(env *sm.Env, now ports.Instant, i int, out *sm.Effects) {
	for v.busy.Has(i) && v.workers[i].machine().Done() {
		w := &v.workers[i]
		switch f := w.machine().Failure(); {
		case f.Failed():
			v.fail(*f, v.subject(w, f))
		case w.batch != nil:
			v.compareKeys(v.keys[w.from:w.to], w.batch.Pairs(), w.batch.CommitTS())
		case v.comparePage(env, w):
			v.stepWorker(env, &ports.Event{Kind: ports.EventStart, Now: now}, i, out)
			continue
		}
		v.busy.Remove(i)
		v.load -= w.load
		*w = worker{}
	}
}

// subject returns the read that a worker's failure is about.
func (v *Validation) subject(w *worker, f *sm.Failure) Change {
	switch {
	case w.batch == nil:
		return v.ranges[w.from].change()
	case f.KeyError != nil:
		return Change{Key: f.KeyError.Key}
	}
	return Change{}
}

// compareKeys compares reads with the pairs that their keys have now. Both are in key order. commitTS is parallel to
// pairs if a read has a version.
func (v *Validation) compareKeys(reads []KeyRead, pairs []ports.KV, commitTS []ports.Timestamp) {
	next := 0
	for i := range reads {
		var value []byte
		r := &reads[i].Result
		found := next < len(pairs) && bytes.Equal(pairs[next].Key, reads[i].Key)
		rewritten := found && r.IsVersion() && r.commitTS != commitTS[next]
		if found {
			value = pairs[next].Value
			next++
		}
		if rewritten || !reads[i].Result.Matches(value, found) {
			v.failChanged(Change{Key: reads[i].Key})
			return
		}
	}
}

// comparePage adds a worker's page to its summary, and compares the summary at the end of the range. It returns true if
// it has prepared another page.
func (v *Validation) comparePage(env *sm.Env, w *worker) bool {
	r := &v.ranges[w.from]
	for _, kv := range w.page.Pairs() {
		r.add(&w.found, kv.Key, kv.Value)
	}
	if rest, more := w.page.Next(); more && w.found.pairs <= r.seen.pairs {
		w.bypass = w.bypass.With(w.page.Bypassed())
		w.page = v.newPage(r, rest, r.limit(env.Knobs.LongPage()), w.bypass)
		return true
	}
	if w.found != r.seen {
		v.failChanged(r.change())
	}
	return false
}

func (v *Validation) failChanged(c Change) {
	v.fail(sm.Failure{
		Code: sm.FailConflict, Text: "another transaction has changed what this one read; retry the transaction",
	}, c)
}

func (v *Validation) fail(f sm.Failure, c Change) {
	v.state, v.failure, v.change, v.workers = validationFinished, sm.Refer(f), c, nil
	v.busy = fanout.Set{}
}

// CloneInto implements [sm.Cloneable].
func (v *Validation) CloneInto(dst *Validation) {
	*dst = *v
	dst.workers = slices.Clone(v.workers)
	for i, w := range v.workers {
		if w.batch != nil {
			dst.workers[i].batch = new(read.BatchGet)
			w.batch.CloneInto(dst.workers[i].batch)
		}
		if w.page != nil {
			dst.workers[i].page = new(read.ScanPage)
			w.page.CloneInto(dst.workers[i].page)
		}
	}
}

// Fingerprint implements [sm.Machine].
func (v *Validation) Fingerprint(h *sm.Hash) {
	hashReads(h, v.keys, v.ranges)
	h.Uint(uint64(v.state))
	h.TS(v.spec.StartTS)
	h.TS(v.spec.TS)
	h.Bool(v.spec.Unlocked)
	h.Attributes(&v.spec.Attributes)
	h.Instant(v.spec.Deadline)
	h.Int(v.nextKey)
	h.Int(v.nextRange)
	h.Int(len(v.workers))
	for i := range v.workers {
		v.workers[i].fingerprint(h)
	}
	v.busy.Fingerprint(h)
	h.Int(v.load)
	v.failure.Fingerprint(h)
	h.Bytes(v.change.Key)
	h.Range(v.change.Range)
}

func (w *worker) fingerprint(h *sm.Hash) {
	h.Int(w.from)
	h.Int(w.to)
	h.Bool(w.batch != nil)
	if w.batch != nil {
		w.batch.Fingerprint(h)
	}
	h.Bool(w.page != nil)
	if w.page != nil {
		w.page.Fingerprint(h)
	}
	w.found.fingerprint(h)
	w.bypass.Fingerprint(h)
	h.Int(w.load)
}

// String implements [sm.Machine].
func (v *Validation) String() string {
	s := fmt.Sprintf("serial.Validation %s: %d keys, %d ranges", validationStates[v.state], len(v.keys), len(v.ranges))
	for i := v.busy.Next(0); i >= 0; i = v.busy.Next(i + 1) {
		s += "; " + v.workers[i].machine().String()
	}
	return s
}
