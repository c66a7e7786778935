package pd

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/tikvx/tikvx/internal/dial"
	"github.com/tikvx/tikvx/ports"
)

// unaryCalls sends all requests to PD except timestamp requests. The RPCs block, so they run on up to maxWorkers
// goroutines, which start on demand and exit when the queue is empty. A call is answered by its deadline at the latest.
// Its RPC continues until [Config.Timeout], so that an unresponsive leader is detected even if all deadlines are
// shorter.
type unaryCalls struct {
	members *members
	clock   ports.Timers
	header  header
	// useFollowers is [Config.Followers].
	useFollowers bool
	// scopes holds the keyspaces whose safe points apply to the client. SafePoint returns their maximum.
	scopes atomic.Pointer[[]scope]

	mu    sync.Mutex
	queue []*unaryCall
	// workers is the number of goroutines.
	workers int
	closed  bool
	done    sync.WaitGroup

	// noBatchScans and noGCStates are set for a PD without batch scans or GC states.
	noBatchScans, noGCStates unsupportedMethod
	// orderedSafePoints is true once the GC safe point has been seen at or below the txn safe point. PD maintains this
	// order from then on.
	orderedSafePoints atomic.Bool
}

// unaryCall is one queued or running request to PD. It is also the sink of its deadline timer.
type unaryCall struct {
	queue    *unaryCalls
	deadline ports.Instant
	tok      ports.Tok
	// extraTimeout is added to [Config.Timeout] for requests that PD is slow to serve.
	extraTimeout time.Duration
	// followerFirst tries a follower before the leader.
	followerFirst bool
	// invoke sends the request and stores the response in ev.
	invoke func(ctx context.Context, conn *grpc.ClientConn, ev *ports.Event) error

	mu sync.Mutex
	// sink is nil once the call is answered.
	sink ports.Sink
}

// maxWorkers limits the concurrent requests to PD, to 530 a second at a round trip of 30 ms. The region cache asks for
// many regions at once and takes about half of the workers, so that other requests do not wait behind a cold cache.
const maxWorkers = 16

func (q *unaryCalls) start(m *members, cfg Config) {
	q.members, q.clock, q.header, q.useFollowers = m, cfg.Clock, newHeader(m.cluster), cfg.Followers
	q.scopes.Store(&[]scope{scopeOf(keyspaceOf(&cfg))})
}

func (q *unaryCalls) add(c *unaryCall) {
	c.queue = q
	q.mu.Lock()
	if q.closed {
		q.mu.Unlock()
		c.fail(clientClosed)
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
		if next.followerFirst && next.waiting() {
			q.askFollower(next)
		}
		if next.waiting() {
			q.execute(next)
		}
	}
}

// execute sends a request to PD's leader. If the leader has changed, or forwarding has begun, the request is sent
// again.
func (q *unaryCalls) execute(c *unaryCall) {
	m := q.members
	for {
		ev := ports.Event{Kind: ports.EventPlaced, Tok: c.tok}
		r, sent := m.route(false), q.clock.Now()
		conn, err := r.conn, errNoLeader
		if conn != nil {
			err = q.invoke(c, r, &ev)
		}
		if m.ctx.Err() != nil {
			c.fail(clientClosed)
			return
		}
		if errors.Is(err, errLeaderReplaced) {
			if c.waiting() {
				continue
			}
			return
		}
		if err == nil || !otherMemberMayServe(err) {
			m.recordServed(r, q.clock.Now())
			c.finish(&ev, err)
			return
		}
		if isSilence(conn, err) {
			m.recordSilence(r)
		}
		if status.Code(err) == codes.DeadlineExceeded && !r.relayed() && m.unresponsive(sent) {
			m.reconnect(conn)
		}
		if searchErr := m.findLeader(r.direct); searchErr != nil || !m.hasOtherRoute(r) || !c.waiting() {
			c.finish(&ev, clusterErrorOr(searchErr, err))
			return
		}
	}
}

// invoke sends a request once. It returns errLeaderReplaced if PD got a new leader while the request waited.
func (q *unaryCalls) invoke(c *unaryCall, r route, ev *ports.Event) error {
	m := q.members
	m.conns.acquire(r.conn)
	defer m.conns.release(r.conn)
	ctx, cancel := context.WithCancelCause(r.outgoing(m.ctx))
	defer cancel(nil)
	defer m.watchLeader(r.leader, cancel)()
	err := dial.Within(ctx, q.clock, m.timeout+c.extraTimeout, func(ctx context.Context) error {
		return c.invoke(ctx, r.conn, ev)
	})
	if err != nil && ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return err
}

// clusterErrorOr returns searchErr if the leader search found that all members belong to another cluster. Otherwise it
// returns err, the error of the call that triggered the search.
func clusterErrorOr(searchErr, err error) error {
	if _, ok := searchErr.(*otherClusterError); ok {
		return searchErr
	}
	return err
}

// waiting reports whether the call has not been answered yet.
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
func (c *unaryCall) Post(ports.Event) { c.fail(timedOut) }

// fail posts that the call failed with cause, unless it has already been answered.
func (c *unaryCall) fail(cause ports.Cause) {
	if sink := c.takeSink(); sink != nil {
		postFailure(sink, c.tok, c.queue.clock, cause)
	}
}

// finish posts the response in ev, or err if it is not nil.
func (c *unaryCall) finish(ev *ports.Event, err error) {
	if err != nil {
		c.fail(causeOf(err))
		return
	}
	if sink := c.takeSink(); sink != nil {
		ev.Now = c.queue.clock.Now()
		sink.Post(*ev)
	}
}
