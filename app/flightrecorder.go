package app

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tikvx/tikvx/app/drive"
	"github.com/tikvx/tikvx/ports"
)

// WithFlightRecorder keeps the last events of a client in memory: calls, requests, pauses, locks that were met, commits
// and background work, without keys and values. dump receives them as text, one line each and the oldest first, after a
// write whose outcome is [Unknown] and after an internal error; it may be nil. It is called on the goroutine of the
// call, which returns after it, and must not send requests with the client. Calls that fail while it runs wait for it
// and share the next dump. [Client.FlightRecord] returns the events at any other time. An event takes about 100 bytes.
// The default is to keep none; 1,000,000 are the most.
func WithFlightRecorder(events int, dump func(io.Reader)) ClientOption {
	return flightRecorder{events, dump}
}

// maxRecorded is the greatest number of events that a flight recorder keeps.
const maxRecorded = 1_000_000

type flightRecorder struct {
	events int
	dump   func(io.Reader)
}

func (o flightRecorder) applyClient(s *clientSettings) { s.recorder = &o }

// FlightRecord returns the events that [WithFlightRecorder] keeps, nothing without that option.
func (c *Client) FlightRecord() io.Reader {
	if c.recorder == nil {
		return bytes.NewReader(nil)
	}
	return c.recorder.text()
}

// recorder is a hook that keeps the last events in a ring.
type recorder struct {
	now  func() ports.Instant
	dump func(io.Reader)
	// added counts the events.
	added atomic.Uint64
	// dumping is full during a dump, and guards dumped: how many events had been added when the last one began.
	dumping chan struct{}
	dumped  uint64

	mu   sync.Mutex
	ring []moment
	// next is the place of the next event, and of the oldest one once the ring is full.
	next int
}

// moment is one event.
type moment struct {
	at   ports.Instant
	kind momentKind
	// name is what the kind says: a call, a reason or a job. detail is how it ended.
	name, detail string
	verb         ports.Verb
	store        ports.StoreID
	region       ports.RegionID
	txn          ports.Timestamp
	elapsed      time.Duration
}

type momentKind uint8

const (
	momentCall momentKind = iota
	momentSent
	momentRequest
	momentPause
	momentLock
	momentResolved
	momentCommit
	momentWork
	momentBroken
)

func newRecorder(o *flightRecorder, now func() ports.Instant) *recorder {
	return &recorder{now: now, dump: o.dump, dumping: make(chan struct{}, 1), ring: make([]moment, 0, o.events)}
}

func (r *recorder) add(m moment) {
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

// text writes the events down with their ages.
func (r *recorder) text() io.Reader {
	now := r.now()
	r.mu.Lock()
	all := append(append(make([]moment, 0, len(r.ring)), r.ring[r.next:]...), r.ring[:r.next]...)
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

func (m *moment) write(b *bytes.Buffer) {
	switch m.kind {
	case momentCall:
		fmt.Fprintf(b, "call %q took %v: %s", m.name, m.elapsed, m.detail)
	case momentSent:
		fmt.Fprintf(b, "request %s store=%d region=%d txn=%d is sent", m.verb.Command().Name, m.store, m.region, m.txn)
	case momentRequest:
		fmt.Fprintf(b, "request %s store=%d region=%d txn=%d took %v: %s",
			m.verb.Command().Name, m.store, m.region, m.txn, m.elapsed, m.detail)
	case momentPause:
		fmt.Fprintf(b, "pause %s took %v", m.name, m.elapsed)
	case momentLock:
		fmt.Fprintf(b, "lock of txn=%d %s for %v", m.txn, m.detail, m.elapsed)
	case momentResolved:
		fmt.Fprintf(b, "lock of txn=%d is resolved", m.txn)
	case momentCommit:
		fmt.Fprintf(b, "commit %s: %s", m.name, m.detail)
	case momentWork:
		fmt.Fprintf(b, "work %q took %v: %s", m.name, m.elapsed, m.detail)
	case momentBroken:
		fmt.Fprintf(b, "internal error: %s", m.detail)
	}
}

// report passes the events on, unless a dump that began after the caller's event has done that.
func (r *recorder) report() {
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

// textOf returns the text of an error, without that of the application's own errors.
func textOf(err error) string {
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
	r.add(moment{kind: momentCall, name: c.Op, detail: textOf(c.Err), elapsed: c.Cost.Elapsed})
	if e, ok := c.Err.(*Error); ok && e.Outcome == Unknown && e.StartTS == 0 { // OnCommitEnd reports transactions
		r.report()
	}
}

// OnRequestStart implements [ports.RequestHook].
func (r *recorder) OnRequestStart(_ context.Context, s ports.RequestStart) context.Context {
	r.add(moment{kind: momentSent, verb: s.Verb, store: s.Store, region: s.Region, txn: s.Txn})
	return nil
}

// OnRequestEnd implements [ports.RequestHook].
func (r *recorder) OnRequestEnd(_ context.Context, e ports.RequestEnd) {
	a := &e.Attempt
	m := moment{
		kind: momentRequest, verb: a.Verb, store: a.Store, region: a.Region, txn: e.Txn, elapsed: a.Elapsed,
		detail: a.Failure(),
	}
	switch {
	case e.Abandoned:
		m.detail = "not answered when its call ended"
	case m.detail == "":
		m.detail = "served"
	}
	r.add(m)
}

// OnPause implements [ports.PauseHook].
func (r *recorder) OnPause(_ context.Context, p ports.Pause) {
	r.add(moment{kind: momentPause, name: p.Reason, elapsed: p.Elapsed})
}

// OnLockMet implements [ports.LockHook].
func (r *recorder) OnLockMet(_ context.Context, l ports.LockMet) {
	m := moment{kind: momentLock, txn: l.Holder, detail: "was in the way", elapsed: l.Waited}
	if l.Resolved {
		m.kind, m.detail = momentResolved, ""
	}
	r.add(m)
}

// OnCommitEnd implements [CommitHook].
func (r *recorder) OnCommitEnd(_ context.Context, c CommitEnd) {
	r.add(moment{kind: momentCommit, name: c.Outcome.String(), detail: textOf(c.Err)})
	if c.Outcome == Unknown {
		r.report()
	}
}

// OnBackground implements [ports.BackgroundHook].
func (r *recorder) OnBackground(_ context.Context, b ports.Background) {
	r.add(moment{kind: momentWork, name: b.Job, detail: textOf(b.Err), elapsed: b.Elapsed})
}

func (r *recorder) onBroken(err *drive.BrokenError) {
	r.add(moment{kind: momentBroken, detail: err.Machine})
	r.report()
}
