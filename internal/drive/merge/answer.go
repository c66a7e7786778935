package merge

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tikvx/tikvx/core/read"
	"github.com/tikvx/tikvx/ports"
)

// distribute gives each get its part of the batch's reply, or repeats the get.
func (b *batch) distribute(ev *ports.Event) {
	pool := b.ticket.store.merger.answerSets
	set := pool.Get().(*answerSet)
	set.pool, set.lease, set.size = pool, ev.Lease, len(b.gets)
	set.users.Store(1)
	defer set.release()
	merged, fault := read.NewMerged(b.keys, b.ts, ev.Reply), commonFault(ev.Reply)
	expense := shareOf(ev.Lease, len(b.gets))
	for i := range b.gets {
		g, a := &b.gets[i], &set.answers[i]
		if g.sink == nil {
			continue
		}
		if !a.fill(g, &merged, fault) {
			b.repeat(g)
			continue
		}
		a.set, a.expense = set, expense
		expense.Work = ports.Work{} // only the first get has it, so that sums stay right
		set.users.Add(1)
		g.sink.Post(ports.Event{Kind: ports.EventReply, Tok: g.tok, Now: ev.Now, Reply: a.reply(g.verb), Lease: a})
	}
}

// commonFault returns the region error that applies to all gets of a batch, or nil. Repeating them instead would
// multiply the requests to a busy store.
func commonFault(reply ports.Reply) *ports.RegionFault {
	if reply == nil {
		return nil
	}
	if f := reply.Region(); f != nil && f.Kind != ports.FaultKeyNotInRegion { // that error is about one key
		return f
	}
	return nil
}

// shareOf returns the expense of each of n gets. A get counts the time in which the others were served as queued.
func shareOf(lease ports.Lease, n int) (e ports.Expense) {
	if m, ok := lease.(ports.Metered); ok {
		e = m.Expense()
	}
	own := e.Served / time.Duration(n)
	e.Queued += e.Served - own
	e.Served = own
	e.Sent /= n
	e.Received /= n
	e.Read /= n
	e.Shared = n
	return e
}

// answerSet has the answers of one batch. Its last user releases the batch's reply, and returns the set to its pool.
type answerSet struct {
	pool    *sync.Pool
	lease   ports.Lease
	users   atomic.Int32
	size    int
	answers [maxGets]answer
}

func (s *answerSet) release() {
	if s.users.Add(-1) > 0 {
		return
	}
	if s.lease != nil {
		s.lease.Release()
	}
	pool := s.pool
	clear(s.answers[:s.size])
	s.pool, s.lease, s.size = nil, nil, 0
	pool.Put(s)
}

// answer is the memory and the lease of one get's reply.
type answer struct {
	set     *answerSet
	get     ports.GetReply
	rawGet  ports.RawGetReply
	expense ports.Expense
}

// fill sets the result of a get, and reports whether the batch has one. Errors are copied, because a receiver may
// change its reply in place.
func (a *answer) fill(g *get, merged *read.Merged, fault *ports.RegionFault) bool {
	if fault != nil {
		own := *fault
		own.Regions, own.BucketKeys = slices.Clone(fault.Regions), slices.Clone(fault.BucketKeys)
		a.get.Fault = &own
		return true
	}
	switch p, ok := merged.Answer(g.key, g.ts); {
	case !ok:
		return false
	case p == nil:
		a.get.NotFound = true
	case p.Err != nil:
		a.get.Err = p.Err.Clone()
		return g.verb == ports.VerbGet // a RawGet has no key errors
	case p.Value == nil:
		a.get.Value = []byte{}
	default:
		a.get.Value = p.Value
	}
	return true
}

// reply returns the result as the reply to a Get or a RawGet.
func (a *answer) reply(verb ports.Verb) ports.Reply {
	if verb == ports.VerbGet {
		return &a.get
	}
	a.rawGet = ports.RawGetReply{ReplyHeader: a.get.ReplyHeader, Value: a.get.Value, NotFound: a.get.NotFound}
	return &a.rawGet
}

// Release implements [ports.Lease].
func (a *answer) Release() { a.set.release() }

// Expense implements [ports.Metered].
func (a *answer) Expense() ports.Expense { return a.expense }
