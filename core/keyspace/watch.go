// Package keyspace tracks the state of a client's keyspace. Stores serve a keyspace regardless of its state, so only
// the client can stop using a keyspace that an operator has disabled.
package keyspace

import (
	"strconv"
	"time"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// Interval is the time between two queries for the keyspace's state.
const Interval = time.Minute

// Watch is the hosted machine that polls PD for the state of the keyspace in [sm.Env.Codec]. It does nothing for a
// client without a keyspace. If a query fails, the last known state stays in effect. The zero value is ready to use.
// Not safe for concurrent use.
//
//	waiting ──Sweep, once in Interval──▶ asking ──Placed, Refused──▶ waiting
type Watch struct {
	// gen is the generation of the request in flight, 0 if there is none.
	gen uint32
	// next is the instant of the next request, 0 before the first sweep.
	next  ports.Instant
	name  string
	state ports.KeyspaceState
}

// Step implements [sm.Machine].
func (w *Watch) Step(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	env.Visit("keyspace.Watch", w.stateName(), ev.Kind)
	k := env.Codec.Keyspace
	switch {
	case k == nil:
	case w.gen == 0 && ev.Kind == ports.EventSweep:
		w.onSweep(env, ev.Now, k.Name, out)
	case w.gen == 0 || ev.Tok.Gen != w.gen:
	case ev.Kind == ports.EventPlaced:
		w.gen = 0
		if r := ev.Admin; r != nil && r.Refusal == ports.AdminAccepted && r.Keyspace.ID == k.ID {
			w.state = r.Keyspace.State
		}
	case ev.Kind == ports.EventRefused:
		w.gen = 0
	}
}

// onSweep queries PD once per Interval. The first sweep sends no query, because the keyspace was enabled when the
// client was opened.
func (w *Watch) onSweep(env *sm.Env, now ports.Instant, name string, out *sm.Effects) {
	if now < w.next {
		return
	}
	if w.next != 0 {
		tok := env.Token()
		w.gen = tok.Gen
		out.Administer(tok, &ports.AdminRequest{Kind: ports.AdminKeyspace, Name: name}, now.Add(env.Knobs.PDTimeout))
	}
	w.name, w.next = name, now.Add(Interval)
}

// Unseeded tells the driver that the table needs no random seed. Drawing one would shift the seeds of all operations,
// and so change the runs that users reproduce from seeds and transcripts.
func (*Watch) Unseeded() {}

// Learns implements [sm.Table].
func (w *Watch) Learns(*sm.Env, ports.Instant, *ports.Fact) bool { return false }

// Answers implements [sm.Table].
func (w *Watch) Answers(*ports.Ask) bool { return false }

// Publish implements [sm.Table].
func (w *Watch) Publish(v *sm.Views) bool {
	if v.KeyspaceState == w.state {
		return false
	}
	if v.KeyspaceState = w.state; w.state != ports.KeyspaceEnabled {
		v.Warning = "the keyspace " + strconv.Quote(w.name) + " is " + w.state.String() + ": calls for its keys are rejected"
	}
	return true
}

// Done implements [sm.Machine]: a table never ends.
func (w *Watch) Done() bool { return false }

// CloneInto implements [sm.Cloneable].
func (w *Watch) CloneInto(dst *Watch) { *dst = *w }

// Fingerprint implements [sm.Machine].
func (w *Watch) Fingerprint(h *sm.Hash) {
	h.Gen(w.gen)
	h.Instant(w.next)
	h.Text(w.name)
	h.Uint(uint64(w.state))
}

// String implements [sm.Machine].
func (w *Watch) String() string { return "keyspace.Watch " + w.stateName() }

func (w *Watch) stateName() string {
	if w.gen != 0 {
		return "asking"
	}
	return "waiting"
}
