package merge

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tikvx/tikvx/ports"
)

// answerSet has the answers of one batch. Its last user releases the batch's reply, and returns the set to its pool.
type answerSet struct {
	pool  *sync.Pool
	lease ports.Lease
	users atomic.Int32
	// expense is that of the next answer.
	expense ports.Expense
	size    int
	answers [maxMembers]answer
}

// answer is the memory and the lease of one member's reply.
type answer struct {
	set     *answerSet
	get     ports.GetReply
	rawGet  ports.RawGetReply
	write   ports.RawWriteReply
	expense ports.Expense
}

// newAnswerSet takes over the lease of the batch's reply. The caller must release the set.
func (b *batch) newAnswerSet(lease ports.Lease) *answerSet {
	pool := b.ticket.store.merger.answerSets
	s := pool.Get().(*answerSet)
	s.pool, s.lease, s.size, s.expense = pool, lease, len(b.members), shareOf(lease, b.size)
	s.users.Store(1)
	return s
}

// shareOf returns the expense of each of n members. A member counts the time in which the others were served as queued.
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

// post gives a member a reply that lies in a.
func (s *answerSet) post(m *member, a *answer, reply ports.Reply, now ports.Instant) {
	a.set, a.expense = s, s.expense
	s.expense.Work = ports.Work{} // only the first member has it, so that sums stay right
	s.users.Add(1)
	m.sink.Post(ports.Event{Kind: ports.EventReply, Tok: m.tok, Now: now, Reply: reply, Lease: a})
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
	s.pool, s.lease, s.size, s.expense = nil, nil, 0, ports.Expense{}
	pool.Put(s)
}

// Release implements [ports.Lease].
func (a *answer) Release() { a.set.release() }

// Expense implements [ports.Metered].
func (a *answer) Expense() ports.Expense { return a.expense }

// cloneFault copies a region error, which may be nil, because a receiver may change its reply in place.
func cloneFault(f *ports.RegionFault) *ports.RegionFault {
	if f == nil {
		return nil
	}
	own := *f
	own.Regions, own.BucketKeys = slices.Clone(f.Regions), slices.Clone(f.BucketKeys)
	return &own
}
