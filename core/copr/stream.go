package copr

import (
	"github.com/tikvx/tikvx/core/backoff"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// Each reply of a stream names the interval that the store has scanned for it, and a broken stream is resumed after the
// last part. A plan can still return rows after it has scanned all keys, as an aggregation does. A reply that leaves no
// key to scan is therefore held back until the stream has ended, and is dropped if the stream breaks.

// receive asks one paused stream for its next reply, if the memory limit allows it. It reports whether it did.
func (m *Query) receive(env *sm.Env, now ports.Instant, out *sm.Effects) bool {
	for i := m.paused.Next(0); i >= 0; i = m.paused.Next(i + 1) {
		w := m.workers[i]
		if !m.maySend(&w.task) {
			continue
		}
		m.paused.Remove(i)
		env.Enter(hopWorkers + uint8(i))
		tok := env.Token()
		env.Leave()
		w.receiveGen = tok.Gen
		// Half of the time is left for a new stream.
		limit := min(m.deadlineFrom(now).Sub(now)/2, env.Knobs.AttemptTimeout(ports.VerbCoprocessor))
		out.More(tok, w.stream, now.Add(limit))
		return true
	}
	return false
}

// onReceiving handles the result of a receive.
func (m *Query) onReceiving(env *sm.Env, ev *ports.Event, i int, out *sm.Effects) {
	w := m.workers[i]
	if w.receiveGen == 0 || ev.Tok.Gen != w.receiveGen ||
		ev.Kind != ports.EventReply && ev.Kind != ports.EventLost && ev.Kind != ports.EventUnsent {
		return
	}
	w.receiveGen = 0
	if ev.Kind == ports.EventReply && ev.Reply != nil {
		w.call.Charge(env, ev, out)
		if ports.FaultOf(ev.Reply) == nil && env.Codec.Reply(ev.Reply) {
			m.onReply(env, ev, i, out)
			return
		}
	}
	// A new call meets the same error, and handles it.
	m.closeStream(i, out)
	if w.advanced {
		m.release(i)
		return
	}
	env.Enter(hopWorkers + uint8(i))
	w.call.Pause(env, ev.Now, backoff.TiKVRPC, 0, out)
	env.Leave()
}

// onStreamed handles a reply of a stream that has data, or the end of the stream.
func (m *Query) onStreamed(env *sm.Env, ev *ports.Event, i int, reply *ports.CoprocessorReply, out *sm.Effects) {
	w := m.workers[i]
	if ev.EndOfStream {
		if len(w.held) == 0 {
			m.hold(w, w.newPart(ev, reply))
		}
		m.flush(w, &w.task.span)
		w.task, w.stream = task{}, 0
		m.release(i)
		return
	}
	if reply.Scanned != nil && !w.advanced && len(w.held) == 0 && m.scansOtherWay(w, reply.Scanned) {
		m.failTask(env, ev.Now, i, otherWayFailure(), out)
		return
	}
	m.hold(w, w.newPart(ev, reply))
	m.paused.Add(i)
	if reply.Scanned == nil {
		return
	}
	if covered, rest := m.cutScanned(w, reply.Scanned); !covered.empty() && !rest.empty() {
		m.flush(w, &covered)
		w.task, w.advanced = task{span: rest}, true
	}
}

func (m *Query) hold(w *worker, p *unreadPart) {
	w.held = append(w.held, p)
	m.unread.bytes += p.size()
}

// flush queues the held parts, which together cover a span. The last of them gets the ranges.
func (m *Query) flush(w *worker, covered *span) {
	for i, held := range w.held {
		p := *held // clones of the machine share the held part
		if i < len(w.held)-1 {
			m.unread.push(&p, m.position(covered))
			continue
		}
		m.unread.bytes -= p.size()
		m.addPart(&p, covered)
	}
	w.held = nil
}

// closeStream cancels a worker's stream, if it has one, and drops the held parts.
func (m *Query) closeStream(i int, out *sm.Effects) {
	w := m.workers[i]
	if w.stream == 0 {
		return
	}
	out.Cancel(w.stream)
	for _, p := range w.held {
		m.unread.bytes -= p.size()
	}
	w.stream, w.receiveGen, w.held = 0, 0, nil
	m.paused.Remove(i)
}
