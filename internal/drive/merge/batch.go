package merge

import (
	"bytes"
	"slices"
	"time"

	"github.com/tikvx/tikvx/ports"
)

// batch is the gets that gather in a lane, and then the sink of their request. Its store's mutex guards it. Once it is
// sealed, only due and the gets' sinks change.
type batch struct {
	ticket Ticket
	class  class
	gets   []get
	// memory holds the keys of the gets.
	memory []byte
	// ts, limit and deadline are the highest of the gets'.
	ts       ports.Timestamp
	limit    time.Duration
	deadline ports.Instant

	sealed bool
	// due is when the batch must be sent or, if it is sealed, when a get expires.
	due ports.Instant
	// expected is the store's latency when the batch was sealed.
	expected time.Duration
	// keys are the request's keys. send sets them without the mutex.
	keys [][]byte
}

// add copies a get that must be sent by the given time.
func (b *batch) add(g *get, due ports.Instant) {
	own := *g
	b.memory = append(b.memory, g.key...)
	own.key = slices.Clip(b.memory[len(b.memory)-len(g.key):])
	b.gets = append(b.gets, own)
	b.ts = max(b.ts, g.ts)
	b.limit = max(b.limit, g.limit)
	b.deadline = max(b.deadline, g.deadline)
	b.due = min(b.due, due)
}

// firstDeadline returns when the first get expires. The network watches the last deadline.
func (b *batch) firstDeadline() ports.Instant {
	first := ports.Never
	for i := range b.gets {
		if g := &b.gets[i]; g.sink != nil && g.deadline < b.deadline {
			first = min(first, g.deadline)
		}
	}
	return first
}

// expire moves the gets whose deadlines have passed to a list. It leaves those with the last deadline to the network.
func (b *batch) expire(now ports.Instant, expired []get) []get {
	for i := range b.gets {
		if g := &b.gets[i]; g.sink != nil && g.deadline <= now && g.deadline < b.deadline {
			expired = append(expired, *g)
			g.sink = nil
		}
	}
	b.due = b.firstDeadline()
	return expired
}

// send submits the request of a sealed batch.
func (b *batch) send() {
	s := b.ticket.store
	s.merger.submit(s.to, b.class.header(b.limit), b.request(), b.deadline, ports.Tok{Gen: 1}, b)
}

func (b *batch) request() ports.Request {
	if len(b.gets) == 1 {
		return b.gets[0].request()
	}
	keys, mixed := make([][]byte, len(b.gets)), false
	for i := range b.gets {
		keys[i] = b.gets[i].key
		mixed = mixed || b.gets[i].ts != b.ts
	}
	slices.SortFunc(keys, bytes.Compare)
	b.keys = slices.CompactFunc(keys, bytes.Equal)
	if b.ticket.key.verb == ports.VerbGet {
		return &ports.BatchGetRequest{Keys: b.keys, TS: b.ts, NeedCommitTS: mixed}
	}
	return &ports.RawBatchGetRequest{Keys: b.keys, CF: b.class.cf}
}

// Post implements [ports.Sink]. It ends the gets, or repeats them.
func (b *batch) Post(ev ports.Event) {
	if !b.ticket.store.finishBatch(b, &ev) {
		if ev.Lease != nil {
			ev.Lease.Release()
		}
		return
	}
	defer b.recycle()
	if len(b.gets) > 1 && ev.Kind == ports.EventReply {
		b.distribute(&ev)
		return
	}
	for i := range b.gets {
		if g := &b.gets[i]; g.sink != nil {
			ev.Tok = g.tok
			g.sink.Post(ev)
		}
	}
}

// recycle gives up the gets of a batch that has ended.
func (b *batch) recycle() {
	clear(b.gets)
	b.ticket.store.merger.getLists.Put((*[maxGets]get)(b.gets[:maxGets]))
	b.gets = nil
}

// repeat sends a get alone.
func (b *batch) repeat(g *get) {
	s := b.ticket.store
	s.penalize(b.ticket.key)
	s.merger.submit(s.to, b.class.header(g.limit), g.request(), g.deadline, g.tok, g.sink)
}
