package pd

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/tikvx/tikvx/adapters/dial"
	"github.com/tikvx/tikvx/ports"
)

// unaryCalls sends all requests to PD except those for timestamps. The calls block, so up to maxWorkers goroutines
// make them, which are started when calls are queued and end when none is left. A call is answered at its deadline at
// the latest. The request continues until the limit of [Config.Timeout], so that a leader that does not answer is
// detected even if all deadlines are shorter.
type unaryCalls struct {
	members *members
	clock   ports.Timers
	header  header
	// scopes are the keyspaces whose safe points count.
	scopes atomic.Pointer[[]scope]

	mu    sync.Mutex
	queue []*unaryCall
	// workers is the number of goroutines.
	workers int
	closed  bool
	done    sync.WaitGroup

	// noBatchScans and noGCStates are set for a PD without batch scans or GC states.
	noBatchScans, noGCStates unsupported
	// orderedSafePoints: the GC safe point was seen at or below the txn safe point, where PD keeps it from then on.
	orderedSafePoints atomic.Bool
}

// unaryCall is one call. It is the sink of the timer for its deadline.
type unaryCall struct {
	queue    *unaryCalls
	deadline ports.Instant
	tok      ports.Tok
	// wait is how much longer than for other requests PD may take.
	wait time.Duration
	// invoke sends the request and puts the answer into ev.
	invoke func(ctx context.Context, conn *grpc.ClientConn, ev *ports.Event) error

	mu sync.Mutex
	// sink is nil once the call is answered.
	sink ports.Sink
}

// maxWorkers limits the concurrent requests to PD.
const maxWorkers = 8

func (q *unaryCalls) start(m *members, cfg Config) {
	q.members, q.clock, q.header = m, cfg.Clock, newHeader(m.cluster)
	q.scopes.Store(&[]scope{scopeOf(keyspaceOf(&cfg))})
}

func (q *unaryCalls) add(c *unaryCall) {
	c.queue = q
	q.mu.Lock()
	if q.closed {
		q.mu.Unlock()
		c.refuse(clientClosed)
		return
	}
	q.queue = append(q.queue, c)
	if q.workers < maxWorkers {
		q.workers++
		q.done.Add(1)
		go q.work()
	}
	q.mu.Unlock()
	q.clock.Arm(c.deadline, ports.Tok{}, c)
}

func (q *unaryCalls) close() {
	q.mu.Lock()
	q.closed = true
	q.mu.Unlock()
	q.done.Wait()
}

// work executes calls until none is queued.
func (q *unaryCalls) work() {
	defer q.done.Done()
	for {
		q.mu.Lock()
		if len(q.queue) == 0 {
			q.queue = nil
			q.workers--
			q.mu.Unlock()
			return
		}
		next := q.queue[0]
		q.queue[0] = nil
		q.queue = q.queue[1:]
		q.mu.Unlock()
		if next.waiting() {
			q.execute(next)
		}
	}
}

// execute sends a request to PD's leader. If the leader has changed, the request is sent again to the new one.
func (q *unaryCalls) execute(c *unaryCall) {
	m := q.members
	for {
		ev := ports.Event{Kind: ports.EventPlaced, Tok: c.tok}
		conn, sent := m.leader(), q.clock.Now()
		err := errNoLeader
		if conn != nil {
			err = dial.Within(m.ctx, q.clock, m.limit+c.wait, func(ctx context.Context) error {
				return c.invoke(ctx, conn, &ev)
			})
		}
		if m.ctx.Err() != nil {
			c.refuse(clientClosed)
			return
		}
		if err == nil || !otherMemberMayServe(err) {
			m.recordAnswer(q.clock.Now())
			c.finish(&ev, err)
			return
		}
		if status.Code(err) == codes.DeadlineExceeded && m.silent(sent) {
			m.drop(conn)
		}
		if searchErr := m.findLeader(conn); searchErr != nil || m.leader() == conn || !c.waiting() {
			c.finish(&ev, clusterErrorOr(searchErr, err))
			return
		}
	}
}

// clusterErrorOr returns the error of a search for the leader if all members belong to another cluster, and otherwise
// the error of the call before the search.
func clusterErrorOr(searchErr, err error) error {
	if _, ok := searchErr.(*otherClusterError); ok {
		return searchErr
	}
	return err
}

// waiting reports whether the call has no answer yet.
func (c *unaryCall) waiting() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.sink != nil
}

// takeSink returns the sink the first time, and nil after that.
func (c *unaryCall) takeSink() ports.Sink {
	c.mu.Lock()
	defer c.mu.Unlock()
	sink := c.sink
	c.sink = nil
	return sink
}

// Post implements [ports.Sink] for the timer at the deadline.
func (c *unaryCall) Post(ports.Event) { c.refuse(timedOut) }

// refuse posts that the call has no answer.
func (c *unaryCall) refuse(cause ports.Cause) {
	if sink := c.takeSink(); sink != nil {
		postRefused(sink, c.tok, c.queue.clock, cause)
	}
}

// finish posts the answer or the error.
func (c *unaryCall) finish(ev *ports.Event, err error) {
	if err != nil {
		c.refuse(causeOf(err))
		return
	}
	if sink := c.takeSink(); sink != nil {
		ev.Now = c.queue.clock.Now()
		sink.Post(*ev)
	}
}
