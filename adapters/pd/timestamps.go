package pd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/tikvx/tikvx/internal/dial"
	"github.com/tikvx/tikvx/ports"
)

// tsoClient batches timestamp requests over one TSO stream. Calls that arrive while a request is in flight share the
// next request. The next request is sent once the response to the request in flight has been posted, or earlier as
// [tsoPacing] allows. When a stream ends, the calls of its unanswered requests are retried on the next stream.
//
// If no request is in flight, the calling goroutine sends the request itself. One background goroutine opens streams
// and receives responses. One timer serves all deadlines.
type tsoClient struct {
	members *members
	clock   ports.Timers
	service tsoService
	// wake is signalled when a call waits and no stream is open.
	wake chan struct{}
	done sync.WaitGroup

	mu sync.Mutex
	// waiting holds the calls that are in no request yet. requests holds the requests in flight. Both are in arrival
	// order.
	waiting  []tsoCall
	requests []tsoRequest
	// spare holds the call slices of finished requests, for reuse.
	spare [][]tsoCall
	// stream is the current stream. It stays nil until the first response arrives on that stream.
	stream *tsoStream
	// stop cancels the current stream, or the attempt to open it.
	stop context.CancelCauseFunc
	// leader is the URL of the PD leader that the current stream leads to. It is empty for the TSO service.
	leader string
	// relayed is set while the current stream goes through a follower.
	relayed bool
	closed  bool
	// alarm is the time of the earliest armed timer, or 0 if no timer is armed. No call expires before earliest.
	alarm, earliest ports.Instant
	// listening is the clock for request timeouts; it excludes process pauses.
	listening dial.ListeningClock
	// maxTS is the highest timestamp received so far.
	maxTS  ports.Timestamp
	pacing tsoPacing
	// nextRequest is the earliest time of the next request, if [Config.BatchWait] is set.
	nextRequest ports.Instant
	// failure is the cause of the last stream failure. The next response resets it to the zero cause.
	failure ports.Cause
}

// tsoCall is one call of [Client.Timestamp]. Its sink is nil once the call has been answered.
type tsoCall struct {
	deadline ports.Instant
	// earlyDeadline is the time from which the call fails with the cause of a stream failure, if a cause is known. It is 0
	// unless the call has waited without a stream. earlyDeadline precedes deadline, because the caller gives up at
	// deadline and would not see the cause.
	earlyDeadline ports.Instant
	tok           ports.Tok
	sink          ports.Sink
}

// maxDeadlineLead is the maximum time by which a call's earlyDeadline precedes its deadline.
const maxDeadlineLead = 20 * time.Millisecond

// setEarlyDeadline sets earlyDeadline, unless it is already set. The call still waits for at least three quarters of
// its remaining time.
func (c *tsoCall) setEarlyDeadline(now ports.Instant) {
	if left := c.deadline.Sub(now); c.earlyDeadline == 0 && left > 0 {
		c.earlyDeadline = c.deadline.Add(-min(maxDeadlineLead, left/4))
	}
}

// nextCheck returns the next time at which the call may have to fail: earlyDeadline if it is after now, otherwise
// deadline.
func (c *tsoCall) nextCheck(now ports.Instant) ports.Instant {
	if c.earlyDeadline > now {
		return c.earlyDeadline
	}
	return c.deadline
}

// tsoRequest is one batched timestamp request to PD. Its calls get the timestamps in order.
type tsoRequest struct {
	calls []tsoCall
	sent  ports.Instant
	// limit is the timeout for PD's response.
	limit dial.Limit
	// maxTSBefore is the highest timestamp received before the request was sent.
	maxTSBefore ports.Timestamp
	// overlaps means that another request was in flight when this one was sent.
	overlaps bool
}

const (
	// maxCount is the maximum number of timestamps in one request. PD can allocate 2^18 per millisecond.
	maxCount = 10_000
	// maxRequests limits the requests in flight. It is reached only if responses are late. Even one request at a time
	// yields 330,000 timestamps a second at a round trip of 30 ms.
	maxRequests = 8
	// minCheckInterval is the minimum time between two checks of the deadlines.
	minCheckInterval = time.Millisecond
)

// Bounds of the backoff between attempts to open a stream.
const (
	minBackoff = 10 * time.Millisecond
	maxBackoff = 250 * time.Millisecond
)

func (t *tsoClient) start(m *members, cfg Config) {
	t.members, t.clock, t.earliest = m, cfg.Clock, ports.Never
	t.service.pd, t.service.cfg = m, cfg
	t.service.keyspace.Store(uint32(keyspaceOf(&cfg)))
	t.wake = make(chan struct{}, 1)
	t.done.Add(1)
	go t.run()
}

// request queues a call. All transactions pass through t.mu, so the common path under load makes only inlined calls
// while it holds t.mu. Any other call may grow the stack of a new goroutine, which takes microseconds.
func (t *tsoClient) request(deadline ports.Instant, tok ports.Tok, sink ports.Sink) {
	now := t.clock.Now()
	t.mu.Lock()
	if t.closed {
		t.mu.Unlock()
		postFailure(sink, tok, t.clock, clientClosed)
		return
	}
	c := tsoCall{deadline: deadline, tok: tok, sink: sink}
	if t.stream == nil {
		c.setEarlyDeadline(now)
		select {
		case t.wake <- struct{}{}:
		default:
		}
	}
	check := c.nextCheck(0)
	t.waiting = append(t.waiting, c)
	t.earliest = min(t.earliest, check)
	if t.joinsScheduledBatch(now, check) {
		t.mu.Unlock()
		return
	}
	t.sendAndUnlock(check)
}

// joinsScheduledBatch reports whether the newest waiting call needs neither a request nor a timer. That is so if an
// earlier call already waits for a response or for the timer, and the timer fires by check. t.mu must be held.
func (t *tsoClient) joinsScheduledBatch(now, check ports.Instant) bool {
	return len(t.waiting) > 1 && len(t.requests) > 0 && now < t.alarm && t.alarm <= check
}

// sendAndUnlock sends a request if one is due, and releases t.mu. It ensures that the timer fires no later than check,
// and also when the last request's response becomes late. The timer may not cover a late response yet: if it fired with
// no request in flight, it was rearmed only for the calls' deadlines.
func (t *tsoClient) sendAndUnlock(check ports.Instant) {
	t.send(t.stream)
	if n := len(t.requests); n > 0 {
		check = min(check, t.requests[n-1].sent.Add(t.checkInterval()))
	}
	check = min(check, t.batchDue())
	arm := check < ports.Never && t.setAlarm(check)
	t.mu.Unlock()
	if arm {
		t.clock.Arm(check, ports.Tok{}, t)
	}
}

// setAlarm records at as the time of the next check and returns true, unless a timer is already set for that time or
// earlier. On true, the caller arms the timer. t.mu must be held.
func (t *tsoClient) setAlarm(at ports.Instant) bool {
	if t.alarm != 0 && t.alarm <= at {
		return false
	}
	t.alarm = at
	return true
}

// Post implements [ports.Sink] for the timer.
func (t *tsoClient) Post(ev ports.Event) {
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
		t.stop(errNoResponse)
	}
	if len(t.requests) > 0 && t.leader != "" && t.members.checkLeader(t.leader, t.requests[0].sent, ev.Now) {
		t.stop(errLeaderReplaced)
	}
	t.send(t.stream)
	check := max(t.earliest, ev.Now.Add(minCheckInterval))
	if len(t.requests) > 0 {
		check = min(check, ev.Now.Add(t.checkInterval()))
	}
	check = min(check, t.batchDue())
	arm := check < ports.Never && t.setAlarm(check)
	t.mu.Unlock()
	for i := range expired {
		postFailure(expired[i].sink, expired[i].tok, t.clock, cause)
	}
	if arm {
		t.clock.Arm(check, ports.Tok{}, t)
	}
}

// expire removes and returns the calls whose deadline has passed. After a stream failure, it also returns the calls
// whose earlyDeadline has passed. t.mu must be held.
func (t *tsoClient) expire(now ports.Instant) []tsoCall {
	if len(t.waiting) == 0 && len(t.requests) == 0 {
		t.earliest = ports.Never
	}
	if t.earliest > now {
		return nil
	}
	t.earliest = ports.Never
	var expired []tsoCall
	failed := t.failure.Kind != ports.CauseNone
	checkExpired := func(c tsoCall) bool {
		if c.deadline <= now || failed && c.earlyDeadline != 0 && c.earlyDeadline <= now {
			expired = append(expired, c)
			return true
		}
		t.earliest = min(t.earliest, c.nextCheck(now))
		return false
	}
	t.waiting = slices.DeleteFunc(t.waiting, checkExpired)
	for _, r := range t.requests {
		for i, c := range r.calls {
			if c.sink != nil && checkExpired(c) {
				r.calls[i].sink = nil
			}
		}
	}
	return expired
}

// send sends requests for the waiting calls while mustSend reports true. t.mu must be held; it is released while a
// request is written.
func (t *tsoClient) send(s *tsoStream) {
	for s != nil && !s.sending && !s.ended && !t.closed && t.mustSend() {
		calls := t.nextCalls()
		count := len(calls)
		now := t.clock.Now()
		t.listening.Read(now)
		limit := t.listening.Limit(now.Add(t.members.timeout))
		t.requests = append(t.requests, tsoRequest{
			calls: calls, sent: now, limit: limit, maxTSBefore: t.maxTS, overlaps: len(t.requests) > 0,
		})
		if wait := t.service.cfg.BatchWait; wait > 0 {
			t.nextRequest = now.Add(wait)
		}
		s.sending = true
		t.mu.Unlock()
		// If the send fails, the receiving goroutine gets the stream's error.
		err := s.send(count)
		t.mu.Lock()
		s.sending = false
		if err != nil {
			return
		}
	}
}

// batchDue returns the time for which the timer must be set to send the waiting calls, or [ports.Never]. t.mu must be
// held.
func (t *tsoClient) batchDue() ports.Instant {
	if t.stream == nil || t.stream.sending || t.stream.ended || t.closed {
		return ports.Never
	}
	return cmp.Or(t.sendAt(), ports.Never)
}

// sendAt returns when [Config.BatchWait] and the requests in flight allow the next request. It returns 0 if neither
// holds the request back, and [ports.Never] if no call waits.
func (t *tsoClient) sendAt() ports.Instant {
	n := len(t.requests)
	switch {
	case len(t.waiting) == 0 || n == maxRequests:
		return ports.Never
	case n == 0:
		return t.nextRequest
	}
	return max(t.nextRequest, t.requests[n-1].sent.Add(t.pacing.gap(n)))
}

// mustSend reports whether a request is due.
func (t *tsoClient) mustSend() bool {
	at := t.sendAt()
	return at == 0 || at != ports.Never && at <= t.clock.Now()
}

// checkInterval returns the time between two checks while a request is in flight.
func (t *tsoClient) checkInterval() time.Duration {
	return min(t.pacing.lateAfter(), dial.ListenInterval)
}

// nextCalls removes and returns the calls of the next request.
func (t *tsoClient) nextCalls() []tsoCall {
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

// reuse keeps the call slice of a finished request for a later request.
func (t *tsoClient) reuse(calls []tsoCall) {
	if cap(calls) > 0 && cap(calls) <= 1024 && len(t.spare) < 2 {
		clear(calls)
		t.spare = append(t.spare, calls[:0])
	}
}

// close waits for the background goroutine, and fails the remaining calls. It follows awaitRelayed and the cancellation
// of the client's context.
func (t *tsoClient) close() {
	t.done.Wait()
	t.failWaiting(clientClosed)
}

// failWaiting fails all waiting calls with cause. It is called while no stream is open.
func (t *tsoClient) failWaiting(cause ports.Cause) {
	t.mu.Lock()
	calls := t.waiting
	t.waiting = nil
	t.mu.Unlock()
	for _, c := range calls {
		postFailure(c.sink, c.tok, t.clock, cause)
	}
}

// run opens a stream whenever calls are waiting, and backs off between failed attempts.
func (t *tsoClient) run() {
	defer t.done.Done()
	defer t.service.close()
	ctx := t.members.ctx
	for {
		select {
		case <-ctx.Done():
			return
		case <-t.wake:
		}
		for delay := time.Duration(0); t.hasWaiting(); delay = min(max(2*delay, minBackoff), maxBackoff) {
			if !dial.Sleep(ctx, delay) {
				return
			}
			if t.serve() {
				delay = 0
			}
		}
	}
}

func (t *tsoClient) hasWaiting() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.waiting) > 0 && !t.closed
}

// errNoResponse is the cause with which a stream is cancelled when PD does not respond in time.
var errNoResponse = errors.New("PD does not respond")

// serve opens a stream and receives on it until it ends. If the stream failed, serve then refreshes the leader. It
// reports whether the next stream needs no backoff: PD has responded on this one, or has a new leader.
func (t *tsoClient) serve() bool {
	ctx, stop := context.WithCancelCause(t.members.ctx)
	defer stop(nil)
	t.mu.Lock()
	t.stop = stop
	t.mu.Unlock()
	stopTimer := dial.AfterLimit(t.clock, t.members.timeout, func() { stop(errNoResponse) })
	from, r, s, err := t.service.open(ctx, stop)
	stopTimer()
	answered := false
	if err == nil {
		stopWatching := from.watchGoAway(r.conn, stop)
		answered, err = t.receive(s)
		stopWatching()
	}
	t.requeue(s)
	if t.members.ctx.Err() != nil || err == nil || errors.Is(err, errOutdatedStream) {
		return answered
	}
	if errors.Is(context.Cause(ctx), errOutdatedStream) {
		return answered
	}
	if errors.Is(context.Cause(ctx), errLeaderReplaced) {
		return true
	}
	hung := errors.Is(context.Cause(ctx), errNoResponse)
	// A follower that fails from the start may be unable to reach the leader.
	if hung || isSilence(r.conn, err) || r.relayed() && !answered {
		from.recordSilence(r)
	}
	if hung {
		err = errNoResponse
		t.service.reconnect(from, r.conn)
	}
	if !answered && !hung && isDenial(err) {
		from.recordDenial(r.conn)
	}
	if status.Code(err) == codes.Unimplemented { // every version of PD serves timestamps
		err = errNotOwnPD
	}
	searchErr := from.findLeader(r.direct)
	t.fail(clusterErrorOr(searchErr, err))
	return answered
}

// fail records the cause of a stream failure. Waiting calls fail with this cause shortly before their deadlines, or at
// once if a retry cannot help.
func (t *tsoClient) fail(err error) {
	cause := timedOut
	if !errors.Is(err, errNoResponse) {
		cause = causeOf(err)
	}
	t.mu.Lock()
	t.failure = cause
	t.mu.Unlock()
	switch cause.Kind {
	case ports.CauseRejected, ports.CauseOtherCluster:
		t.failWaiting(cause)
	default:
	}
}

// requeue marks a stream as ended, and moves the calls of its unanswered requests to the front of t.waiting.
func (t *tsoClient) requeue(s *tsoStream) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.stream, t.stop, t.leader, t.nextRequest = nil, nil, "", 0
	t.relayed = false
	if s != nil {
		s.ended = true
	}
	var retry []tsoCall
	for _, r := range t.requests {
		for _, c := range r.calls {
			if c.sink != nil {
				retry = append(retry, c)
			}
		}
	}
	clear(t.requests)
	t.requests = t.requests[:0]
	t.waiting = append(retry, t.waiting...)
	now := t.clock.Now()
	for i := range t.waiting {
		t.waiting[i].setEarlyDeadline(now)
		t.earliest = min(t.earliest, t.waiting[i].nextCheck(now))
	}
}

// receive sends the first request on a stream and answers calls until the stream ends. If no call waits, it returns at
// once without an error.
func (t *tsoClient) receive(s *tsoStream) (answered bool, err error) {
	t.mu.Lock()
	t.leader, t.relayed = s.route.leader, s.route.relayed()
	t.send(s)
	idle := len(t.requests) == 0
	// Set the timer to detect a missing response. The timer that is already armed may fire only at the calls' deadlines,
	// which is too late.
	check := t.clock.Now().Add(t.checkInterval())
	arm := !idle && t.setAlarm(check)
	t.mu.Unlock()
	if idle {
		return false, nil
	}
	if arm {
		t.clock.Arm(check, ports.Tok{}, t)
	}
	var done []tsoCall
	outdated := false
	for {
		last, count, err := s.receive()
		if err != nil {
			return answered, err
		}
		now := t.clock.Now()
		t.members.recordServed(s.route, now)
		t.mu.Lock()
		if len(t.requests) == 0 || len(t.requests[0].calls) != count {
			t.mu.Unlock()
			return answered, errTimestampCount
		}
		r := t.requests[0]
		t.requests = slices.Delete(t.requests, 0, 1)
		t.reuse(done)
		t.pacing.record(now, now.Sub(r.sent), r.overlaps)
		t.retryIfOvertaken(r, last)
		t.stream, t.failure, t.maxTS = s, ports.Cause{}, max(t.maxTS, last)
		t.mu.Unlock()
		answered = true
		t.postTimestamps(r, last, s.response.group, now)
		t.mu.Lock()
		t.sendAndUnlock(ports.Never)
		done = r.calls
		outdated = outdated || t.service.outdated(s, now)
		if outdated && t.retire(s) {
			return answered, errOutdatedStream
		}
	}
}

// retryIfOvertaken puts the calls of r back into the queue if their timestamps are not above those of a response that
// arrived while r was in flight. Responses name no request, so this one may belong to an earlier request, and its
// timestamps may be older than the calls. t.mu must be held.
func (t *tsoClient) retryIfOvertaken(r tsoRequest, last ports.Timestamp) {
	if first := last - ports.Timestamp(len(r.calls)-1); first > t.maxTS || t.maxTS == r.maxTSBefore {
		return
	}
	for _, c := range r.calls {
		if c.sink != nil {
			t.waiting = append(t.waiting, c)
		}
	}
	clear(r.calls)
}

// postTimestamps posts one timestamp to each call of r. last is the highest timestamp in the response.
func (t *tsoClient) postTimestamps(r tsoRequest, last ports.Timestamp, group uint32, now ports.Instant) {
	ts := last - ports.Timestamp(len(r.calls)-1)
	for i := range r.calls {
		c := &r.calls[i]
		switch {
		case c.sink == nil:
		case ts <= r.maxTSBefore:
			postFailure(c.sink, c.tok, t.clock, clockSetBack(r.maxTSBefore, ts))
		default:
			c.sink.Post(ports.Event{Kind: ports.EventTimestamp, Tok: c.tok, Now: now, TS: ts, KeyspaceGroup: group})
		}
		ts++
	}
}

// clockSetBack returns the cause for a timestamp that is not greater than an earlier timestamp, which means that PD's
// clock was set back or its data was restored. If the gap is less than a second, the cause is retryable, so that the
// call can wait for PD to catch up.
func clockSetBack(newest, ts ports.Timestamp) ports.Cause {
	behind := time.Duration(newest.Physical()-ts.Physical()) * time.Millisecond
	kind := ports.CauseRejected
	if behind < time.Second {
		kind = ports.CauseMalformed
	}
	return ports.Cause{Kind: kind, Text: fmt.Sprintf("PD is %s behind timestamps that it has allocated", behind)}
}
