package scenarios_test

import (
	"sync"
	"time"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/ports"
)

// intercept is like [sim.World.Intercept] for the requests of one client.
func intercept(w *sim.World, client string, verb ports.Verb, f func(*sim.Exchange)) {
	w.Intercept(verb, func(x *sim.Exchange) {
		if x.Client == client {
			f(x)
		}
	})
}

// holdFor holds a request for d, regardless of its deadline, and then calls finish.
func holdFor(w *sim.World, x *sim.Exchange, d time.Duration, finish func()) {
	x.IgnoreDeadline()
	x.Hold()
	w.After(w.Now().Add(d), finish)
}

// requestCounter counts requests by command type. It is safe for concurrent use.
type requestCounter struct {
	mu     sync.Mutex
	byVerb map[ports.Verb]int
}

// countRequests counts the requests that a client sends from now on.
func countRequests(w *sim.World, client string) *requestCounter {
	c := &requestCounter{byVerb: map[ports.Verb]int{}}
	intercept(w, client, ports.VerbNone, func(x *sim.Exchange) {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.byVerb[x.Request.Verb()]++
	})
	return c
}

func (c *requestCounter) count(verb ports.Verb) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.byVerb[verb]
}

func (c *requestCounter) total() (sum int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, n := range c.byVerb {
		sum += n
	}
	return sum
}

// delayReplies delays each reply from a store by d, even beyond the request's deadline.
func delayReplies(w *sim.World, store ports.StoreID, d time.Duration) {
	w.Intercept(ports.VerbNone, func(x *sim.Exchange) {
		if x.To.Store == store {
			x.OnReply(func(ports.Reply) { holdFor(w, x, d, x.Release) })
		}
	})
}

// onAdminReply calls f with each of PD's replies to an administrative request.
func onAdminReply(w *sim.World, f func(*sim.PDExchange, *ports.AdminReply)) {
	w.InterceptPD(func(x *sim.PDExchange) {
		if x.Admin != nil {
			x.OnReply(func(r *sim.PDReply) { f(x, r.Admin) })
		}
	})
}

// sinkFunc is a [ports.Sink] for tests that send requests without a client.
type sinkFunc func(ports.Event)

func (f sinkFunc) Post(ev ports.Event) { f(ev) }

// answerNth answers the nth request of the reply's command type in place of the store. It returns a counter of the
// requests of that type.
func answerNth(w *sim.World, nth int, reply ports.Reply) *int {
	seen := new(int)
	w.Intercept(reply.Verb(), func(x *sim.Exchange) {
		if *seen++; *seen == nth {
			x.Answer(reply)
		}
	})
	return seen
}
