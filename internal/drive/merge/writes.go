package merge

import (
	"cmp"
	"slices"

	"github.com/tikvx/tikvx/core/raw"
	"github.com/tikvx/tikvx/ports"
)

// notice is an event for a member.
type notice struct {
	sink  ports.Sink
	event ports.Event
}

// admitWrite implements [Merger.Admit]. A retry is merged like a first attempt, or each split would turn all batches in
// flight into single writes. The batch drops the header's IsRetry, which TiKV reads only for transactions.
func (s *store) admitWrite(hdr *ports.Header, w *raw.Write, m *member) (t Ticket, joined bool) {
	now, c := s.merger.timers.Now(), classOf(hdr, "")
	key := laneKey{region: hdr.Region.ID, verb: w.Verb, forCAS: w.ForCAS, expires: w.Expires}
	m.written = hashKey(w.Key)
	s.mu.Lock()
	key.contended = s.latency.isOverdue(s.pending.add(m.written, now))
	if len(s.lanes) == 0 {
		s.latency.busyAt = now
	}
	wait := s.latency.maxWriteWait(now, s.lanes[key].unanswered, key.contended)
	if open := s.lanes[key].open; pay(s.debtOf(key)) || open != nil && !open.writes.Admits(w, hdr.API) {
		wait = 0
	}
	t, b := s.enter(key, &c, m, now, wait)
	if b == nil {
		s.mu.Unlock()
		return t, false
	}
	b.writes.Add(w, m.deadline)
	s.unlockAndSendIf(len(b.members) == maxWrites || b.writes.Full(), b, now)
	return t, true
}

// debtOf returns the debt that the writes of a lane pay off.
func (s *store) debtOf(key laneKey) *int {
	if key.expires {
		return &s.ttlDebt
	}
	return &s.debt
}

// Cancel reports what the call of a write that has joined a batch must do now that it is cancelled. After
// [raw.Postponed], the sink gets an [ports.EventCancel] with the write's token when the call may end. The write's own
// event is still posted in every case.
func (t *Ticket) Cancel(tok ports.Tok, sink ports.Sink) raw.Cancellation {
	result := t.store.cancel(t.key, tok, sink)
	if result == raw.Withdrawn {
		sink.Post(unsent(tok, t.store.merger.timers.Now(), ports.CauseTimeout))
	}
	return result
}

func (s *store) cancel(key laneKey, tok ports.Tok, sink ports.Sink) raw.Cancellation {
	s.mu.Lock()
	defer s.mu.Unlock()
	b, i := s.findWrite(key, tok, sink)
	if b == nil {
		return raw.InFlight
	}
	result := b.writes.Cancel(i)
	switch result {
	case raw.Withdrawn:
		b.members[i].sink = nil
	case raw.Postponed:
		b.notices = append(b.notices, notice{sink, ports.Event{Kind: ports.EventCancel, Tok: tok}})
	case raw.InFlight:
	}
	return result
}

// findWrite returns the batch and the index of a write that has not ended, or nil. s.mu must be held.
func (s *store) findWrite(key laneKey, tok ports.Tok, sink ports.Sink) (*batch, int) {
	for _, b := range s.batches {
		if b.ticket.key != key {
			continue
		}
		if i := slices.IndexFunc(b.members, func(m member) bool { return m.tok == tok && m.sink == sink }); i >= 0 {
			return b, i
		}
	}
	return nil, 0
}

// sealWrites ends the writes that the request leaves out.
func (b *batch) sealWrites(now ports.Instant) {
	b.size = b.writes.Seal(now)
	for i := range b.members {
		if m := &b.members[i]; m.sink != nil && !b.writes.Carries(i) {
			b.notices = append(b.notices, notice{m.sink, unsent(m.tok, now, ports.CauseTimeout)})
			m.sink = nil
		}
	}
}

// sendWrites submits the request of a sealed batch of writes.
func (b *batch) sendWrites() {
	defer b.notify() // also if the network panics, since cancelled calls wait for it
	if b.size == 0 {
		b.Post(unsent(ports.Tok{}, b.ticket.sentAt, ports.CauseTimeout))
		return
	}
	b.submit(b.writes.Request())
}

// notify records that the request has been submitted, and posts the events that have waited for that.
func (b *batch) notify() {
	s := b.ticket.store
	s.mu.Lock()
	b.writes.Submitted()
	notices := b.notices
	b.notices = nil
	s.mu.Unlock()
	for _, n := range notices {
		n.sink.Post(n.event)
	}
}

// finishWrites records the end of a batch's writes, except those that must be resent after ev. It moves each of these
// to a sealed batch of its own. s.mu must be held.
func (s *store) finishWrites(b *batch, ev *ports.Event) (singles []*batch) {
	served := isServed(ev)
	for i := range b.members {
		var alone *raw.Merged
		m := &b.members[i]
		if !served && m.sink != nil {
			alone = b.writes.Resend(i, ev.Reply)
		}
		if alone == nil {
			s.pending.remove(m.written, b.ticket.sentAt, served)
			continue
		}
		single := s.newBatch(b.ticket.key, &b.class)
		single.add(m, ports.Never)
		single.writes = *alone
		s.seal(single, cmp.Or(ev.Now, b.ticket.sentAt))
		singles = append(singles, single)
		m.sink = nil
		*s.debtOf(b.ticket.key) += penalty
	}
	return singles
}

// answerWrites gives each write the batch's reply.
func (b *batch) answerWrites(ev *ports.Event) {
	set := b.newAnswerSet(ev.Lease)
	defer set.release()
	reply, ok := b.writes.Answer(ev.Reply)
	if !ok {
		b.forward(ports.Event{Kind: ports.EventLost, Now: ev.Now, Cause: ports.Cause{Kind: ports.CauseMalformed}})
		return
	}
	for i := range b.members {
		if m, a := &b.members[i], &set.answers[i]; m.sink != nil {
			a.write = reply
			a.write.Fault = cloneFault(reply.Fault)
			set.post(m, a, &a.write, ev.Now)
		}
	}
}
