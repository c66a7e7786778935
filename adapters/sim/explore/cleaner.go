package explore

import (
	"fmt"

	"github.com/tikvx/tikvx/core/lock"
	"github.com/tikvx/tikvx/ports"
)

// A client's cleaner (core/lock.Cleaner) resolves the locks that the client's reads have met. It runs concurrently with
// the client's operations and after them. In a state the cleaner is a separate member, that is, an actor with its own
// state machine and requests. The machine exists only while there are locks to resolve, because an idle cleaner is
// equivalent to a new one.

// cleanerOf returns the member index of a client's cleaner. clientOf returns the index of the client that a member
// belongs to.
func cleanerOf(client int) int { return client + maxClients }
func clientOf(member int) int  { return member % maxClients }

// idle returns an idle cleaner or heartbeat member.
func (x *Explorer) idle(p *Program) *client {
	return x.internClient(&client{program: p, phase: finished}, false)
}

// queueCleanup records leftover locks in the edge, for the cleaner. It copies f, because the memory of f belongs to the
// state machine.
func (t *transition) queueCleanup(f *ports.Fact) {
	kept, left := *f, *f.Left
	left.Keys = cloneKeys(left.Keys)
	kept.Left = &left
	fingerprint := digestText(identity(&kept))
	t.x.leftLocks[fingerprint] = &kept
	t.edge.leftover = append(t.edge.leftover, fingerprint)
	t.edge.cache = t.c.layout
}

// clean passes locks to the cleaner. An idle cleaner starts with the client's region cache.
func (t *transition) clean(f *ports.Fact) {
	if t.c.machine == nil {
		t.c.phase, t.c.layout, t.c.env = running, t.world, t.x.env(&t.x.cleanerKnobs)
		t.c.machine, t.stepped = &lock.Cleaner{}, true
	}
	t.post(ports.Event{Kind: ports.EventLearn, Fact: f})
}

// stop makes a cleaner or heartbeat member idle. Its requests may still be in flight.
func (c *client) stop() {
	*c = client{program: c.program, phase: finished, items: c.items}
}

// notifyCleaner passes the leftover locks of a client's step to the client's cleaner.
func (x *Explorer) notifyCleaner(s *state, member int, e *edge) string {
	for _, fingerprint := range e.leftover {
		if wrong := x.move(s, cleanerOf(clientOf(member)), e.cache, edgeClean, 0, fingerprint); wrong != "" {
			return wrong
		}
	}
	return ""
}

// stopBackground stops the cleaner and the heartbeat of a crashing client.
func (x *Explorer) stopBackground(s *state, client int) string {
	for i := client + maxClients; i < maxMembers; i += maxClients {
		if !s.isRunning(i) {
			continue
		}
		if wrong := x.move(s, i, s.layout, edgeStop, 0, 0); wrong != "" {
			return wrong
		}
	}
	return ""
}

func (s *state) isRunning(member int) bool {
	c := s.clients[member].client
	return c != nil && c.phase == running
}

// runsAlone reports whether no other member of the same client is running. A client, its cleaner and its heartbeat
// depend on each other, because the client controls the other two and all three crash together.
func (s *state) runsAlone(member int) bool {
	for i := clientOf(member); i < maxMembers; i += maxClients {
		if i != member && s.isRunning(i) {
			return false
		}
	}
	return true
}

// memberName returns the name of a member in transcripts.
func memberName(member int) string {
	name := fmt.Sprintf("c%d", clientOf(member)+1)
	return name + [...]string{"", "'s cleaner", "'s keeper"}[member/maxClients]
}
