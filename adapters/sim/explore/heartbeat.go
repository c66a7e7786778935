package explore

import (
	"github.com/tikvx/tikvx/core/pessimistic"
	"github.com/tikvx/tikvx/core/txn"
)

// A client's heartbeat (core/txn.KeepAlive) extends the TTL of a pessimistic transaction concurrently with the client's
// calls, and locks the primary again if a store has lost the lock. The session starts and stops the heartbeat. In a
// state the heartbeat is a separate member, like the cleaner. Transcripts call it the keeper.

// heartbeatOf returns the member index of a client's heartbeat.
func heartbeatOf(client int) int { return client + 2*maxClients }

func (t *transition) startHeartbeat(a *pessimistic.Action) {
	if !t.c.program.Kept {
		return
	}
	p := &txn.KeepAliveParams{
		StartTS: t.c.start, Locked: currentTime, Primary: a.Keys[0], ForUpdateTS: a.TS, NoPush: t.c.program.forbidsPushes(),
	}
	fingerprint := digestText(identity(p))
	t.x.heartbeatParams[fingerprint] = p
	t.edge.heartbeats, t.edge.cache = append(t.edge.heartbeats, fingerprint), t.c.layout
}

func (t *transition) stopHeartbeat() {
	if t.c.program.Kept {
		t.edge.heartbeats = append(t.edge.heartbeats, 0)
	}
}

// runHeartbeat starts the heartbeat's state machine. It abandons a machine that is still stopping for an earlier
// primary.
func (t *transition) runHeartbeat(p *txn.KeepAliveParams) {
	m := &txn.KeepAlive{}
	m.Init(*p)
	t.retire(0)
	t.c.phase, t.c.layout, t.c.env, t.stepped = running, t.world, t.x.env(&t.x.knobs), true
	t.start(m)
}

// updateHeartbeat starts and stops a client's heartbeat as the client's step requests.
func (x *Explorer) updateHeartbeat(s *state, client int, e *edge) string {
	for _, fingerprint := range e.heartbeats {
		wrong := ""
		if fingerprint != 0 {
			wrong = x.move(s, heartbeatOf(client), e.cache, edgeStartBeat, 0, fingerprint)
		} else if s.isRunning(heartbeatOf(client)) {
			wrong = x.move(s, heartbeatOf(client), s.layout, edgeStopBeat, 0, 0)
		}
		if wrong != "" {
			return wrong
		}
	}
	return ""
}
