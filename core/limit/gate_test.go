package limit

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// gateRun applies random events to a gate.
type gateRun struct {
	*Gate
	random  *rand.Rand
	now     ports.Instant
	tickets []*Ticket
	sent    []*Request
	// rollbacks means that some claims are those of repeated rollbacks.
	rollbacks bool
}

func (r *gateRun) claim() {
	until := r.now.Add(50 * time.Millisecond << r.random.IntN(7))
	c := &Ticket{Expiry: until, Continues: r.random.IntN(4) == 0, SlotClaim: SlotClaim{
		Since: r.now, Until: until, Lane: sm.Lane(r.random.IntN(2)), Priority: ports.Priority(r.random.IntN(3)),
		Urgent: r.random.IntN(8) == 0,
	}}
	if r.rollbacks && r.random.IntN(3) == 0 {
		c.Lane, c.Rollback = sm.Writes, true
	}
	r.Enter(r.now, c)
	r.tickets = append(r.tickets, c)
}

func (r *gateRun) answer() {
	ev := ports.Event{Kind: ports.EventReply, Now: r.now}
	reply := &ports.GetReply{}
	switch ev.Reply = reply; r.random.IntN(12) {
	case 0:
		reply.Fault = &ports.RegionFault{Kind: ports.FaultServerIsBusy}
	case 1:
		ev.Kind, ev.Reply, ev.Cause.Kind = ports.EventLost, nil, ports.CauseTimeout
	}
	r.Finish(r.sent[0], &ev)
	r.sent = r.sent[1:]
}

// step advances the time, and sends the requests of the granted claims.
func (r *gateRun) step(t *testing.T) {
	if r.now = r.now.Add(2 * time.Millisecond); r.now >= r.Due() {
		r.Tick(r.now)
	}
	for c := r.Next(r.now); c != nil; c = r.Next(r.now) {
		require.True(t, c.Rollback || r.now < c.Until, "granted too late")
	}
	r.tickets = slices.DeleteFunc(r.tickets, func(c *Ticket) bool {
		if c.State() == TicketGranted {
			verb := [...]ports.Verb{sm.Reads: ports.VerbGet, sm.Writes: ports.VerbPrewrite}[c.Lane]
			if c.Rollback {
				verb = ports.VerbBatchRollback
			}
			req := &Request{Verb: verb, Region: ports.RegionID(1 + r.random.IntN(5)), Budget: c.budget()}
			r.Send(r.now, req, c)
			r.sent = append(r.sent, req)
		}
		return c.State() != TicketWaiting
	})
	counted := slices.DeleteFunc(slices.Clone(r.sent), func(req *Request) bool { return IsRollback(req.Verb) })
	require.True(t, r.limit == 0 || len(counted) <= r.limit)
}

func TestGateKeepsItsLimitAndLeaksNoSlot(t *testing.T) {
	for seed := range uint64(12) {
		r := gateRun{Gate: NewGate(&sm.Knobs{StoreLimit: int(seed % 2 * 40)}), random: rand.New(rand.NewPCG(seed, 0)), now: 1}
		r.rollbacks = seed%4 >= 2
		overloaded, paced := false, false
		for i := range 6000 {
			switch n := r.random.IntN(10); {
			case n < 6 && i < 2000:
				r.claim()
			case n == 6 && len(r.tickets) > 0:
				r.Withdraw(r.now, r.tickets[r.random.IntN(len(r.tickets))])
			case len(r.sent) > 0:
				r.answer()
			}
			r.step(t)
			overloaded = overloaded || r.Windows(r.now)[sm.Reads].Active
			paced = paced || r.Windows(r.now)[sm.Writes].Backlog
		}
		require.True(t, overloaded, "seed %d", seed)
		require.Equal(t, r.rollbacks, paced, "seed %d", seed)
		require.True(t, r.Idle(), "seed %d", seed)
		require.Empty(t, r.tickets)
		require.Zero(t, r.windows[sm.Reads].inFlight)
		require.Zero(t, r.windows[sm.Writes].inFlight)
		require.Equal(t, len(r.backlog.resting), r.backlog.inFlight)
	}
}

// A window that grows grants many claims at once. If each counted all the others, the throughput would seem doubled.
func TestBurstOfGrantsDoesNotInflateTheThroughput(t *testing.T) {
	const start = ports.Instant(time.Second)
	g := NewGate(&sm.Knobs{})
	w := &g.windows[sm.Reads]
	w.size, w.neededAt = 100, start
	claims, requests := make([]Ticket, 100), make([]Request, 100)
	for i := range claims {
		claims[i].Lane, claims[i].Region = sm.Reads, 1
		g.Enter(start, &claims[i])
	}
	for i := range requests {
		requests[i] = Request{Verb: ports.VerbGet, Region: 1, Budget: time.Second}
		g.Send(start, &requests[i], &claims[i])
	}
	for i := range requests {
		now := start.Add(time.Duration(i+1) * time.Millisecond)
		g.Finish(&requests[i], &ports.Event{Kind: ports.EventReply, Now: now, Reply: &ports.GetReply{}})
	}
	w.neededAt = start.Add(100 * time.Millisecond)
	w.endSample(w.neededAt, true)
	require.InEpsilon(t, 1000, w.rate, 0.01)
}
