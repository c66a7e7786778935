package app

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tikvx/tikvx/internal/drive"
	"github.com/tikvx/tikvx/ports"
)

// WithFlightRecorder keeps the client's most recent events in memory: calls, requests, backoffs, locks encountered,
// commits and background work, without keys or values. events is their number, from 1 to 1,000,000; each takes about
// 100 bytes. By default none are kept.
//
// dump, which may be nil, receives the events as text, one per line and oldest first, after a write whose outcome is
// [Unknown] and after an internal error. It runs on the failing call's goroutine before that call returns, and must not
// send requests through the client. Calls that fail meanwhile wait for the running dump, and share the next dump.
// [Client.FlightRecord] returns the events at any other time.
func WithFlightRecorder(events int, dump func(io.Reader)) ClientOption {
	return recorderOption{events, dump}
}

// maxFlightEvents is the maximum capacity of a flight recorder.
const maxFlightEvents = 1_000_000

type recorderOption struct {
	events int
	dump   func(io.Reader)
}

func (o recorderOption) applyClient(s *clientSettings) { s.recorder = &o }

// FlightRecord returns the events kept by [WithFlightRecorder], as text. Without that option the reader is empty.
func (c *Client) FlightRecord() io.Reader {
	if c.recorder == nil {
		return bytes.NewReader(nil)
	}
	return c.recorder.text()
}

// recorder is the flight recorder: a hook that keeps the most recent events in a ring buffer.
type recorder struct {
	now  func() ports.Instant
	dump func(io.Reader)
	// added counts all events ever recorded.
	added atomic.Uint64
	// dumping is a semaphore that is held during a dump. It guards dumped, the value of added when the last dump began.
	dumping chan struct{}
	dumped  uint64

	mu   sync.Mutex
	ring []flightEvent
	// next is the index of the oldest event, which is overwritten next once the ring is full.
	next int
}

// flightEvent is one entry of the flight recorder.
type flightEvent struct {
	at   ports.Instant
	kind flightEventKind
	// name is the call, backoff reason, commit outcome or job, depending on kind. detail describes the result.
	name, detail string
	verb         ports.Verb
	store        ports.StoreID
	region       ports.RegionID
	txn          ports.Timestamp
	elapsed      time.Duration
}

type flightEventKind uint8

const (
	eventCall flightEventKind = iota
	eventRequestSent
	eventRequestEnd
	eventBackoff
	eventLockWait
	eventLockResolved
	eventCommit
	eventBackground
	eventInternalError
)

func newRecorder(o *recorderOption, now func() ports.Instant) *recorder {
	return &recorder{now: now, dump: o.dump, dumping: make(chan struct{}, 1), ring: make([]flightEvent, 0, o.events)}
}

func (r *recorder) add(m flightEvent) {
	m.at = r.now()
	r.mu.Lock()
	defer r.mu.Unlock()
	r.added.Add(1)
	if len(r.ring) < cap(r.ring) {
		r.ring = append(r.ring, m)
		return
	}
	r.ring[r.next] = m
	r.next = (r.next + 1) % len(r.ring)
}

// text formats the events, oldest first, each with its age.
func (r *recorder) text() io.Reader {
	now := r.now()
	r.mu.Lock()
	all := append(append(make([]flightEvent, 0, len(r.ring)), r.ring[r.next:]...), r.ring[:r.next]...)
	r.mu.Unlock()
	var b bytes.Buffer
	for i := range all {
		m := &all[i]
		fmt.Fprintf(&b, "%.6fs ago: ", now.Sub(m.at).Seconds())
		m.write(&b)
		b.WriteByte('\n')
	}
	return &b
}

func (m *flightEvent) write(b *bytes.Buffer) {
	switch m.kind {
	case eventCall:
		fmt.Fprintf(b, "call %q took %v: %s", m.name, m.elapsed, m.detail)
	case eventRequestSent:
		fmt.Fprintf(b, "request %s store=%d region=%d txn=%d is sent", m.verb.Command().Name, m.store, m.region, m.txn)
	case eventRequestEnd:
		fmt.Fprintf(b, "request %s store=%d region=%d txn=%d took %v: %s",
			m.verb.Command().Name, m.store, m.region, m.txn, m.elapsed, m.detail)
	case eventBackoff:
		fmt.Fprintf(b, "pause %s took %v", m.name, m.elapsed)
	case eventLockWait:
		fmt.Fprintf(b, "lock of txn=%d %s for %v", m.txn, m.detail, m.elapsed)
	case eventLockResolved:
		fmt.Fprintf(b, "lock of txn=%d is resolved", m.txn)
	case eventCommit:
		fmt.Fprintf(b, "commit %s: %s", m.name, m.detail)
	case eventBackground:
		fmt.Fprintf(b, "work %q took %v: %s", m.name, m.elapsed, m.detail)
	case eventInternalError:
		fmt.Fprintf(b, "internal error: %s", m.detail)
	}
}

// dumpEvents calls dump, unless a concurrent dump has already included the caller's event.
func (r *recorder) dumpEvents() {
	if r.dump == nil {
		return
	}
	needed := r.added.Load()
	r.dumping <- struct{}{}
	defer func() { <-r.dumping }()
	if r.dumped < needed {
		r.dumped = r.added.Load()
		r.dump(r.text())
	}
}

// safeErrorText returns the text of one of the client's errors. The application's errors may contain data, and get a
// fixed text.
func safeErrorText(err error) string {
	switch err := err.(type) {
	case nil:
		return "ok"
	case *Error:
		return err.Error()
	case Code:
		return err.Error()
	}
	return "error of the application"
}

// OnCallStart implements [CallHook].
func (*recorder) OnCallStart(context.Context, CallStart) context.Context { return nil }

// OnCallEnd implements [CallHook].
func (r *recorder) OnCallEnd(_ context.Context, c CallEnd) {
	r.add(flightEvent{kind: eventCall, name: c.Op, detail: safeErrorText(c.Err), elapsed: c.Cost.Elapsed})
	if e, ok := c.Err.(*Error); ok && e.Outcome == Unknown && e.StartTS == 0 { // OnCommitEnd dumps for transactions
		r.dumpEvents()
	}
}

// OnRequestStart implements [ports.RequestHook].
func (r *recorder) OnRequestStart(_ context.Context, s ports.RequestStart) context.Context {
	r.add(flightEvent{kind: eventRequestSent, verb: s.Verb, store: s.Store, region: s.Region, txn: s.Txn})
	return nil
}

// OnRequestEnd implements [ports.RequestHook].
func (r *recorder) OnRequestEnd(_ context.Context, e ports.RequestEnd) {
	a := &e.Attempt
	m := flightEvent{
		kind: eventRequestEnd, verb: a.Verb, store: a.Store, region: a.Region, txn: e.Txn, elapsed: a.Elapsed,
		detail: a.Failure(),
	}
	switch {
	case e.Abandoned:
		m.detail = "no response when its call ended"
	case m.detail == "":
		m.detail = "served"
	}
	r.add(m)
}

// OnPause implements [ports.PauseHook].
func (r *recorder) OnPause(_ context.Context, p ports.Pause) {
	r.add(flightEvent{kind: eventBackoff, name: p.Reason, elapsed: p.Elapsed})
}

// OnLockMet implements [ports.LockHook].
func (r *recorder) OnLockMet(_ context.Context, l ports.LockMet) {
	m := flightEvent{kind: eventLockWait, txn: l.Holder, detail: "was in the way", elapsed: l.Waited}
	if l.Resolved {
		m.kind, m.detail = eventLockResolved, ""
	}
	r.add(m)
}

// OnCommitEnd implements [CommitHook].
func (r *recorder) OnCommitEnd(_ context.Context, c CommitEnd) {
	r.add(flightEvent{kind: eventCommit, name: c.Outcome.String(), detail: safeErrorText(c.Err)})
	if c.Outcome == Unknown {
		r.dumpEvents()
	}
}

// OnBackground implements [ports.BackgroundHook].
func (r *recorder) OnBackground(_ context.Context, b ports.Background) {
	r.add(flightEvent{kind: eventBackground, name: b.Job, detail: safeErrorText(b.Err), elapsed: b.Elapsed})
}

func (r *recorder) onBroken(err *drive.BrokenError) {
	r.add(flightEvent{kind: eventInternalError, detail: err.Machine})
	r.dumpEvents()
}
