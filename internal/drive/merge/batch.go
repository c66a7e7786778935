package merge

import (
	"time"

	"github.com/tikvx/tikvx/core/raw"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// batch is the requests that gather in a lane, and then the sink of their shared request. Its store's mutex guards it.
// Once it is sealed, only due, notices, the members' sinks and the state of the writes change.
type batch struct {
	ticket  Ticket
	class   class
	members []member
	// limit and deadline are the highest of the members'.
	limit    time.Duration
	deadline ports.Instant

	sealed bool
	// size is the number of members in the request.
	size int
	// due is when the batch must be sent or, if it is sealed, when a member expires.
	due ports.Instant

	// The next fields belong to gets. memory holds their keys, and ts is their highest timestamp.
	memory []byte
	ts     ports.Timestamp
	// expected is the store's latency when the batch was sealed.
	expected time.Duration
	// keys are the request's keys. send sets them without the mutex.
	keys [][]byte

	// writes has the writes, in the order of members.
	writes raw.Merged
	// notices are the events for writes that wait until the request has been submitted.
	notices []notice
}

func (b *batch) hasWrites() bool { return b.ticket.store.kind == sm.Writes }

// add takes a member that must be sent by the given time.
func (b *batch) add(m *member, due ports.Instant) {
	b.members = append(b.members, *m)
	b.limit = max(b.limit, m.limit)
	b.deadline = max(b.deadline, m.deadline)
	b.due = min(b.due, due)
}

func (b *batch) seal(now ports.Instant) {
	b.sealed, b.ticket.sentAt, b.size = true, now, len(b.members)
	if b.hasWrites() {
		b.sealWrites(now)
	}
	b.due = b.firstDeadline()
}

// firstDeadline returns when the first member expires. The network watches the last deadline.
func (b *batch) firstDeadline() ports.Instant {
	first := ports.Never
	for i := range b.members {
		if m := &b.members[i]; m.sink != nil && m.deadline < b.deadline {
			first = min(first, m.deadline)
		}
	}
	return first
}

// expire moves the members whose deadlines have passed to a list. It leaves those with the last deadline to the
// network.
func (b *batch) expire(now ports.Instant, expired []member) []member {
	for i := range b.members {
		if m := &b.members[i]; m.sink != nil && m.deadline <= now && m.deadline < b.deadline {
			expired = append(expired, *m)
			m.sink = nil
		}
	}
	b.due = b.firstDeadline()
	return expired
}

// send submits the request of a sealed batch.
func (b *batch) send() {
	if b.hasWrites() {
		b.sendWrites()
	} else {
		b.submit(b.readRequest())
	}
}

func (b *batch) submit(req ports.Request) {
	s := b.ticket.store
	s.merger.submit(s.to, b.class.header(b.limit), req, b.deadline, ports.Tok{Gen: 1}, b)
}

// Post implements [ports.Sink]. It ends the members, or repeats them.
func (b *batch) Post(ev ports.Event) {
	if !b.ticket.store.finishBatch(b, &ev) {
		if ev.Lease != nil {
			ev.Lease.Release()
		}
		return
	}
	defer b.recycle()
	switch {
	case b.size == 1 || ev.Kind != ports.EventReply:
		b.forward(ev)
	case b.hasWrites():
		b.answerWrites(&ev)
	default:
		b.answerGets(&ev)
	}
}

// forward gives the same event to each member. Only a batch of one may get a reply this way.
func (b *batch) forward(ev ports.Event) {
	for i := range b.members {
		if m := &b.members[i]; m.sink != nil {
			ev.Tok = m.tok
			m.sink.Post(ev)
		}
	}
}

// recycle gives up the members of a batch that has ended.
func (b *batch) recycle() {
	clear(b.members)
	b.ticket.store.merger.memberLists.Put((*[maxMembers]member)(b.members[:maxMembers]))
	b.members = nil
}
