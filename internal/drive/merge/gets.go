package merge

import (
	"bytes"
	"slices"

	"github.com/tikvx/tikvx/core/read"
	"github.com/tikvx/tikvx/ports"
)

const (
	// Gets at different timestamps share a lane within a period of about a second. Older ones would often find a newer
	// version.
	periodBits = ports.LogicalBits + 10
	// A batch is full when its keys have maxKeyBytes, or its values are expected to have maxValueBytes. A large reply
	// delays all its gets and the other replies on its connection, and stays in memory until its last get has ended.
	maxKeyBytes, maxValueBytes = 16 << 10, 1 << 20
)

// get describes a Get or a RawGet. Its key is borrowed.
type get struct {
	verb ports.Verb
	key  []byte
	cf   string
	ts   ports.Timestamp
}

// getOf reports whether a request is a get that can be merged, and describes it. A retry may be the get that has failed
// its batch, and a stale read has chosen its replica for its own timestamp.
func getOf(h *ports.Header, req ports.Request) (g get, ok bool) {
	switch q := req.(type) {
	case *ports.GetRequest:
		g, ok = get{verb: ports.VerbGet, key: q.Key, ts: q.TS}, !q.NeedCommitTS
	case *ports.RawGetRequest:
		g, ok = get{verb: ports.VerbRawGet, key: q.Key, cf: q.CF}, true
	}
	return g, ok && !h.IsRetry && !h.StaleRead
}

// admitGet implements [Merger.Admit].
func (s *store) admitGet(hdr *ports.Header, g *get, m *member) (t Ticket, joined bool) {
	now, c := s.merger.timers.Now(), classOf(hdr, g.cf)
	s.mu.Lock()
	key, allowed := s.chooseLane(hdr.Region.ID, g)
	room := min(maxGets, maxValueBytes/max(*s.valueSize(key.region), 1))
	wait := s.latency.maxReadWait(now, s.lanes[key].unanswered, m.deadline.Sub(now))
	if !allowed || room < 2 {
		wait = 0
	}
	t, b := s.enter(key, &c, m, now, wait)
	if b == nil {
		s.mu.Unlock()
		return t, false
	}
	b.memory = append(b.memory, g.key...)
	b.members[len(b.members)-1].key = slices.Clip(b.memory[len(b.memory)-len(g.key):])
	b.ts = max(b.ts, g.ts)
	s.unlockAndSendIf(len(b.members) >= room || len(b.memory) >= maxKeyBytes, b, now)
	return Ticket{}, true
}

// chooseLane returns the lane of a get, and whether the get may be merged. It pays off the debts.
func (s *store) chooseLane(region ports.RegionID, g *get) (key laneKey, allowed bool) {
	key = laneKey{region: region, ts: g.ts, verb: g.verb}
	if pay(&s.debt) || pay(&s.slowDebt) {
		return key, false
	}
	if g.verb == ports.VerbGet && g.ts != ports.MaxTimestamp && !pay(&s.mixedDebt) {
		key.ts, key.mixed = g.ts>>periodBits, true
	}
	return key, true
}

// readRequest returns the request of a sealed batch of gets.
func (b *batch) readRequest() ports.Request {
	if b.size == 1 {
		return b.singleRequest(&b.members[0])
	}
	keys, mixed := make([][]byte, len(b.members)), false
	for i := range b.members {
		keys[i] = b.members[i].key
		mixed = mixed || b.members[i].ts != b.ts
	}
	slices.SortFunc(keys, bytes.Compare)
	b.keys = slices.CompactFunc(keys, bytes.Equal)
	if b.ticket.key.verb == ports.VerbGet {
		return &ports.BatchGetRequest{Keys: b.keys, TS: b.ts, NeedCommitTS: mixed}
	}
	return &ports.RawBatchGetRequest{Keys: b.keys, CF: b.class.cf}
}

// singleRequest returns the request that a get was made from.
func (b *batch) singleRequest(m *member) ports.Request {
	if b.ticket.key.verb == ports.VerbGet {
		return &ports.GetRequest{Key: m.key, TS: m.ts}
	}
	return &ports.RawGetRequest{Key: m.key, CF: b.class.cf}
}

// answerGets gives each get its part of the batch's reply, or repeats the get.
func (b *batch) answerGets(ev *ports.Event) {
	set := b.newAnswerSet(ev.Lease)
	defer set.release()
	merged, fault, verb := read.NewMerged(b.keys, b.ts, ev.Reply), commonFault(ev.Reply), b.ticket.key.verb
	for i := range b.members {
		switch m, a := &b.members[i], &set.answers[i]; {
		case m.sink == nil:
		case a.fill(verb, m, &merged, fault):
			set.post(m, a, a.reply(verb), ev.Now)
		default:
			b.repeat(m)
		}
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

// fill sets the result of a get, and reports whether the batch has one. Errors are copied, because a receiver may
// change its reply in place.
func (a *answer) fill(verb ports.Verb, m *member, merged *read.Merged, fault *ports.RegionFault) bool {
	if fault != nil {
		a.get.Fault = cloneFault(fault)
		return true
	}
	switch p, ok := merged.Answer(m.key, m.ts); {
	case !ok:
		return false
	case p == nil:
		a.get.NotFound = true
	case p.Err != nil:
		a.get.Err = p.Err.Clone()
		return verb == ports.VerbGet // a RawGet has no key errors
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

// repeat sends a get alone, and makes further gets go unmerged.
func (b *batch) repeat(m *member) {
	s := b.ticket.store
	s.mu.Lock()
	if b.ticket.key.mixed {
		s.mixedDebt += penalty
	} else {
		s.debt += penalty
	}
	s.mu.Unlock()
	s.merger.submit(s.to, b.class.header(m.limit), b.singleRequest(m), m.deadline, m.tok, m.sink)
}
