package pd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/tikvx/tikvx/adapters/dial"
	"github.com/tikvx/tikvx/ports"
)

// timestamps gets timestamps over one stream. Calls that wait while a request is in flight share the next request. It
// is sent when the answer has been posted, or earlier if the answer is late. When a stream ends, the timestamps of
// unanswered requests are requested again on the next one.
//
// A request is sent by the goroutine of the first call that waits, if no other request is in flight. One goroutine
// opens streams and receives answers. One timer serves all deadlines.
type timestamps struct {
	members *members
	clock   ports.Timers
	service tsoService
	// wake is signalled when a call waits and no stream is open.
	wake chan struct{}
	done sync.WaitGroup

	mu sync.Mutex
	// waiting are the calls that no request includes yet; requests are in flight. Both are in the order of arrival.
	waiting  []call
	requests []request
	// spare is memory of answered calls, for reuse.
	spare [][]call
	// stream is nil until the first answer on it.
	stream *stream
	// stop ends the current stream, or the attempt to open it.
	stop   context.CancelCauseFunc
	closed bool
	// alarm is the instant of the earliest timer that is set, 0 if none is. No call has a deadline before earliest.
	alarm, earliest ports.Instant
	// listening measures how long requests have been unanswered.
	listening dial.ListeningClock
	// newest is the greatest timestamp that was received.
	newest ports.Timestamp
	// avgLatency is a moving average of the time until an answer.
	avgLatency time.Duration
	// failure is the reason why there is no stream; the zero cause if there is one.
	failure ports.Cause
}

// call is one call of Timestamp. Its sink is nil once it is answered.
type call struct {
	deadline ports.Instant
	// report is the instant from which on the call is refused if it is known why there is no stream; 0 while there is
	// one. It precedes the deadline, at which a caller gives up without waiting for a reason.
	report ports.Instant
	tok    ports.Tok
	sink   ports.Sink
}

// maxReportLead is how long before its deadline a call is refused with the reason, at most.
const maxReportLead = 20 * time.Millisecond

// reportBefore sets the instant for the reason. Of a short time the call waits for the most part.
func (c *call) reportBefore(now ports.Instant) {
	if left := c.deadline.Sub(now); c.report == 0 && left > 0 {
		c.report = c.deadline.Add(-min(maxReportLead, left/4))
	}
}

// next returns the instant after now at which the call may have to be refused.
func (c *call) next(now ports.Instant) ports.Instant {
	if c.report > now {
		return c.report
	}
	return c.deadline
}

// request is one request to PD. Its calls get the timestamps in order.
type request struct {
	calls []call
	sent  ports.Instant
	// limit is the time that PD has to answer.
	limit dial.Limit
	// newestBefore is the greatest timestamp that was received before the request was sent.
	newestBefore ports.Timestamp
}

const (
	// maxCount limits the timestamps of one request. PD can allocate 2^18 in a millisecond.
	maxCount = 10_000
	// maxRequests limits the requests in flight.
	maxRequests = 8
	// minLateAfter is the least time after which an answer is late.
	minLateAfter = 10 * time.Millisecond
	// minCheckInterval is the least time between two checks of the deadlines.
	minCheckInterval = time.Millisecond
)

// Pauses between attempts to open a stream.
const (
	minPause = 10 * time.Millisecond
	maxPause = 250 * time.Millisecond
)

func (t *timestamps) start(m *members, cfg Config) {
	t.members, t.clock, t.earliest = m, cfg.Clock, ports.Never
	t.service.pd, t.service.cfg = m, cfg
	t.service.keyspace.Store(uint32(keyspaceOf(&cfg)))
	t.wake = make(chan struct{}, 1)
	t.done.Add(1)
	go t.run()
}

func (t *timestamps) request(deadline ports.Instant, tok ports.Tok, sink ports.Sink) {
	t.mu.Lock()
	if t.closed {
		t.mu.Unlock()
		postRefused(sink, tok, t.clock, clientClosed)
		return
	}
	c := call{deadline: deadline, tok: tok, sink: sink}
	if t.stream == nil {
		c.reportBefore(t.clock.Now())
		select {
		case t.wake <- struct{}{}:
		default:
		}
	}
	check := c.next(0)
	t.waiting = append(t.waiting, c)
	t.earliest = min(t.earliest, check)
	t.sendAndUnlock(check)
}

// sendAndUnlock sends a request if one is due, and releases the lock. It makes sure that the timer fires by check, and
// when the answer to the last request is late: a timer that has fired while none was in flight was set again only for
// the deadlines.
func (t *timestamps) sendAndUnlock(check ports.Instant) {
	t.send(t.stream)
	if n := len(t.requests); n > 0 {
		check = min(check, t.requests[n-1].sent.Add(t.checkInterval()))
	}
	arm := check < ports.Never && t.setAlarm(check)
	t.mu.Unlock()
	if arm {
		t.clock.Arm(check, ports.Tok{}, t)
	}
}

// setAlarm reports whether a timer must be set for an instant because none is set for an earlier one, and records it.
// The lock is held.
func (t *timestamps) setAlarm(at ports.Instant) bool {
	if t.alarm != 0 && t.alarm <= at {
		return false
	}
	t.alarm = at
	return true
}

// Post implements [ports.Sink] for the timer.
func (t *timestamps) Post(ev ports.Event) {
	t.mu.Lock()
	if t.alarm == 0 || t.alarm > ev.Now {
		t.mu.Unlock() // the timer was replaced by an earlier one
		return
	}
	t.alarm = 0
	cause := timedOut
	if t.failure.Kind != ports.CauseNone {
		cause = t.failure
	}
	expired := t.expire(ev.Now)
	t.listening.Read(ev.Now)
	if len(t.requests) > 0 && t.listening.Left(&t.requests[0].limit) == 0 && t.stop != nil {
		t.stop(errNoAnswer)
	}
	t.send(t.stream)
	check := max(t.earliest, ev.Now.Add(minCheckInterval))
	if len(t.requests) > 0 {
		check = min(check, ev.Now.Add(t.checkInterval()))
	}
	arm := check < ports.Never && t.setAlarm(check)
	t.mu.Unlock()
	for i := range expired {
		postRefused(expired[i].sink, expired[i].tok, t.clock, cause)
	}
	if arm {
		t.clock.Arm(check, ports.Tok{}, t)
	}
}

// expire removes and returns the calls whose deadlines have passed, and those that get the reason why there is no
// stream. The lock is held.
func (t *timestamps) expire(now ports.Instant) []call {
	if len(t.waiting) == 0 && len(t.requests) == 0 {
		t.earliest = ports.Never
	}
	if t.earliest > now {
		return nil
	}
	t.earliest = ports.Never
	var expired []call
	failed := t.failure.Kind != ports.CauseNone
	over := func(c call) bool {
		if c.deadline <= now || failed && c.report != 0 && c.report <= now {
			expired = append(expired, c)
			return true
		}
		t.earliest = min(t.earliest, c.next(now))
		return false
	}
	t.waiting = slices.DeleteFunc(t.waiting, over)
	for _, r := range t.requests {
		for i, c := range r.calls {
			if c.sink != nil && over(c) {
				r.calls[i].sink = nil
			}
		}
	}
	return expired
}

// send sends requests for the waiting calls as long as one must be sent. The lock is held, except while a request is
// written.
func (t *timestamps) send(s *stream) {
	for s != nil && !s.sending && !s.ended && t.mustSend() {
		calls := t.nextCalls()
		count := len(calls)
		now := t.clock.Now()
		t.listening.Read(now)
		limit := t.listening.Limit(now.Add(t.members.limit))
		t.requests = append(t.requests, request{calls: calls, sent: now, limit: limit, newestBefore: t.newest})
		s.sending = true
		t.mu.Unlock()
		// The goroutine that receives gets the error that has ended the stream.
		err := s.send(count)
		t.mu.Lock()
		s.sending = false
		if err != nil {
			return
		}
	}
}

// mustSend reports whether calls wait, and no request is in flight or the answer to the last one is late.
func (t *timestamps) mustSend() bool {
	n := len(t.requests)
	switch {
	case len(t.waiting) == 0 || n == maxRequests:
		return false
	case n == 0:
		return true
	}
	return t.clock.Now().Sub(t.requests[n-1].sent) >= t.lateAfter()
}

// lateAfter returns the time after which an answer is late: twice the average, because the network to PD may be slow.
func (t *timestamps) lateAfter() time.Duration { return max(minLateAfter, 2*t.avgLatency) }

// checkInterval returns the time between two checks while a request is in flight.
func (t *timestamps) checkInterval() time.Duration { return min(t.lateAfter(), dial.ListenInterval) }

// nextCalls removes and returns the calls of the next request.
func (t *timestamps) nextCalls() []call {
	if len(t.waiting) > maxCount {
		calls := slices.Clone(t.waiting[:maxCount])
		t.waiting = slices.Delete(t.waiting, 0, maxCount)
		return calls
	}
	calls := t.waiting
	t.waiting = nil
	if n := len(t.spare); n > 0 {
		t.waiting, t.spare = t.spare[n-1], t.spare[:n-1]
	}
	return calls
}

// reuse keeps the memory of answered calls.
func (t *timestamps) reuse(calls []call) {
	if cap(calls) > 0 && cap(calls) <= 1024 && len(t.spare) < 2 {
		clear(calls)
		t.spare = append(t.spare, calls[:0])
	}
}

func (t *timestamps) close() {
	t.mu.Lock()
	t.closed = true
	t.mu.Unlock()
	t.done.Wait()
	t.refuseAll(clientClosed)
}

// refuseAll answers all waiting calls with a cause. It is called while no stream is open.
func (t *timestamps) refuseAll(cause ports.Cause) {
	t.mu.Lock()
	calls := t.waiting
	t.waiting = nil
	t.mu.Unlock()
	for _, c := range calls {
		postRefused(c.sink, c.tok, t.clock, cause)
	}
}

// run opens streams as long as calls wait.
func (t *timestamps) run() {
	defer t.done.Done()
	defer t.service.close()
	ctx := t.members.ctx
	for {
		select {
		case <-ctx.Done():
			return
		case <-t.wake:
		}
		for pause := time.Duration(0); t.hasWaiting(); pause = min(max(2*pause, minPause), maxPause) {
			select {
			case <-ctx.Done():
				return
			case <-time.After(pause):
			}
			if t.serve() {
				pause = 0
			}
		}
	}
}

// hasWaiting reports whether calls wait.
func (t *timestamps) hasWaiting() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.waiting) > 0
}

// errNoAnswer ends a stream on which PD does not answer.
var errNoAnswer = errors.New("PD does not answer")

// serve opens a stream and receives on it until it ends. Then it looks for the leader, unless the stream has ended
// without an error. It reports whether PD has answered.
func (t *timestamps) serve() bool {
	ctx, stop := context.WithCancelCause(t.members.ctx)
	defer stop(nil)
	t.mu.Lock()
	t.stop = stop
	t.mu.Unlock()
	opened := dial.AfterLimit(t.clock, t.members.limit, func() { stop(errNoAnswer) })
	from, conn, s, err := t.service.open(ctx)
	opened()
	answered := false
	if err == nil {
		answered, err = t.receive(s)
	}
	t.requeue(s)
	if t.members.ctx.Err() != nil || err == nil || errors.Is(err, errMoved) {
		return answered
	}
	if errors.Is(context.Cause(ctx), errNoAnswer) {
		err = errNoAnswer
		t.service.drop(from, conn)
	}
	searchErr := from.findLeader(conn)
	t.fail(clusterErrorOr(searchErr, err))
	return answered
}

// fail records why there is no stream: calls get this cause at their deadlines. They are refused at once if waiting
// cannot help.
func (t *timestamps) fail(err error) {
	cause := timedOut
	if !errors.Is(err, errNoAnswer) {
		cause = causeOf(err)
	}
	t.mu.Lock()
	t.failure = cause
	t.mu.Unlock()
	switch cause.Kind {
	case ports.CauseRejected, ports.CauseUnimplemented, ports.CauseOtherCluster:
		t.refuseAll(cause)
	default:
	}
}

// requeue ends a stream. The calls of unanswered requests wait again, before all others.
func (t *timestamps) requeue(s *stream) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.stream, t.stop = nil, nil
	if s != nil {
		s.ended = true
	}
	var again []call
	for _, r := range t.requests {
		for _, c := range r.calls {
			if c.sink != nil {
				again = append(again, c)
			}
		}
	}
	clear(t.requests)
	t.requests = t.requests[:0]
	t.waiting = append(again, t.waiting...)
	now := t.clock.Now()
	for i := range t.waiting {
		t.waiting[i].reportBefore(now)
		t.earliest = min(t.earliest, t.waiting[i].next(now))
	}
}

// receive sends the first request on a stream and answers calls until the stream ends. If no call waits, it returns at
// once without an error.
func (t *timestamps) receive(s *stream) (answered bool, err error) {
	t.mu.Lock()
	t.send(s)
	idle := len(t.requests) == 0
	// So far there may only be a timer for the deadlines. A missing answer must be detected earlier.
	check := t.clock.Now().Add(t.checkInterval())
	arm := !idle && t.setAlarm(check)
	t.mu.Unlock()
	if idle {
		return false, nil
	}
	if arm {
		t.clock.Arm(check, ports.Tok{}, t)
	}
	var done []call
	for {
		last, count, err := s.receive()
		if err != nil {
			return answered, err
		}
		now := t.clock.Now()
		t.members.recordAnswer(now)
		t.mu.Lock()
		if len(t.requests) == 0 || len(t.requests[0].calls) != count {
			t.mu.Unlock()
			return answered, errCount
		}
		r := t.requests[0]
		t.requests = slices.Delete(t.requests, 0, 1)
		t.reuse(done)
		t.avgLatency += (now.Sub(r.sent) - t.avgLatency) / 8
		t.stream, t.failure, t.newest = s, ports.Cause{}, max(t.newest, last)
		t.mu.Unlock()
		answered = true
		t.postTimestamps(r, last, s.answer.group, now)
		t.mu.Lock()
		t.sendAndUnlock(ports.Never)
		done = r.calls
		if s.fromService != t.members.hasTSOService.Load() {
			return answered, errMoved
		}
	}
}

// postTimestamps answers the calls of a request. last is the greatest of its timestamps.
func (t *timestamps) postTimestamps(r request, last ports.Timestamp, group uint32, now ports.Instant) {
	ts := last - ports.Timestamp(len(r.calls)-1)
	for i := range r.calls {
		c := &r.calls[i]
		switch {
		case c.sink == nil:
		case ts <= r.newestBefore:
			postRefused(c.sink, c.tok, t.clock, clockSetBack(r.newestBefore, ts))
		default:
			c.sink.Post(ports.Event{Kind: ports.EventTimestamp, Tok: c.tok, Now: now, TS: ts, KeyspaceGroup: group})
		}
		ts++
	}
}

// clockSetBack returns the cause for a timestamp that is not greater than an earlier one: PD's clock was set back, or
// its data were restored. If the difference is less than a second, the call can be repeated until PD has passed the
// earlier timestamp.
func clockSetBack(newest, ts ports.Timestamp) ports.Cause {
	behind := time.Duration(newest.Physical()-ts.Physical()) * time.Millisecond
	kind := ports.CauseRejected
	if behind < time.Second {
		kind = ports.CauseMalformed
	}
	return ports.Cause{Kind: kind, Text: fmt.Sprintf("PD is %s behind timestamps that it has allocated", behind)}
}
