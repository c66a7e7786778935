package explore

import (
	"github.com/tikvx/tikvx/core/pessimistic"
	"github.com/tikvx/tikvx/core/txn"
)

// The keeper of a client (core/txn.KeepAlive) sends the heartbeats of a pessimistic transaction concurrently with the
// client's calls, and locks a primary again that a store has lost. The session starts and stops it. In a state it is
// one more member, like the cleaner.

// keeperOf returns the place of a client's keeper among the members of a state.
func keeperOf(client int) int { return client + 2*maxClients }

func (t *turn) startKeeper(a *pessimistic.Action) {
	if !t.c.program.Kept {
		return
	}
	p := &txn.KeepAliveParams{StartTS: t.c.start, Locked: present, Primary: a.Keys[0], ForUpdateTS: a.TS}
	fingerprint := digestText(identity(p))
	t.x.keptLocks[fingerprint] = p
	t.edge.heartbeats, t.edge.table = append(t.edge.heartbeats, fingerprint), t.c.layout
}

func (t *turn) stopKeeper() {
	if t.c.program.Kept {
		t.edge.heartbeats = append(t.edge.heartbeats, 0)
	}
}

// watch begins the work of a keeper. If it is still ending that for an earlier primary, that is given up.
func (t *turn) watch(p *txn.KeepAliveParams) {
	m := &txn.KeepAlive{}
	m.Init(*p)
	t.retire(0)
	t.c.phase, t.c.layout, t.c.env, t.stepped = running, t.world, t.x.env(&t.x.knobs), true
	t.start(m)
}

// tend starts and stops the keeper of a client, as a step of the client demands.
func (x *Explorer) tend(s *state, client int, e *edge) string {
	for _, fingerprint := range e.heartbeats {
		wrong := ""
		if fingerprint != 0 {
			wrong = x.move(s, keeperOf(client), e.table, edgeKeep, 0, fingerprint)
		} else if s.working(keeperOf(client)) {
			wrong = x.move(s, keeperOf(client), s.layout, edgeLeave, 0, 0)
		}
		if wrong != "" {
			return wrong
		}
	}
	return ""
}
