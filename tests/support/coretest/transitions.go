package coretest

import (
	"cmp"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// Moves maps each kind of event that a machine handles to the state that follows.
type Moves map[ports.EventKind]string

// InFlight returns the moves of a machine that has a request in flight. A cancel finishes it.
func InFlight(replied, lost string) Moves {
	return Moves{ports.EventReply: replied, ports.EventLost: lost, ports.EventUnsent: lost, ports.EventCancel: "finished"}
}

// Transitions describes how a machine handles events in one state.
type Transitions struct {
	// New returns a runner with a new machine, which Script brings into State.
	New           func() *Runner
	Script, State string
	Moves         Moves
	// Awaits is the number of the effect that the machine awaits. The default is the newest.
	Awaits int
	// Event is the template of all events that Check feeds; Check sets the kind and the token. Tell, if set, replaces the
	// kind of the template's cause in a Tell event.
	Event ports.Event
	Tell  ports.CauseKind
	// Final is the state in which the machine is done. The default is "finished".
	Final string
	// Child is true if the machine is a child, whose parent handles EventStart. A child has no effects when it is
	// cancelled.
	Child bool
}

// Check feeds every kind of event to a new machine, with the awaited token and with a stray token. An event that Moves
// does not list, or that lacks the token that it needs, must change nothing and have no effects.
func (tr Transitions) Check(t *testing.T, name string) {
	t.Helper()
	for kind := range ports.EventKind(ports.EventKinds) {
		if tr.Child && kind == ports.EventStart {
			continue
		}
		tr.check(t, fmt.Sprintf("%s, event %d", name, kind), kind, false)
		tr.check(t, fmt.Sprintf("%s, event %d with a stray token", name, kind), kind, true)
	}
}

func (tr Transitions) check(t *testing.T, name string, kind ports.EventKind, stray bool) {
	r := tr.New()
	r.Script(t, tr.Script)
	m, ev := r.Machine, tr.Event
	require.Equal(t, tr.State, State(m), name)
	if ev.Kind, ev.Tok = kind, r.Token(cmp.Or(tr.Awaits, r.Pending())); stray {
		ev.Tok.Gen += 50
	}
	if kind == ports.EventTell {
		ev.Cause.Kind = cmp.Or(tr.Tell, ev.Cause.Kind)
	}
	before, text := Fingerprint(m), m.String()
	r.Feed(ev)
	want, handled := tr.Moves[kind]
	if handled && (!stray || kind == ports.EventStart || kind == ports.EventCancel) {
		require.Equal(t, want, State(m), name)
		require.NotEqual(t, before, Fingerprint(m), name)
		require.False(t, tr.Child && kind == ports.EventCancel && len(r.Effects) > 0, name)
	} else {
		require.Equal(t, text, m.String(), name)
		require.Equal(t, before, Fingerprint(m), name)
		require.Empty(t, r.Effects, name)
	}
	require.Equal(t, State(m) == cmp.Or(tr.Final, "finished"), m.Done(), name)
}

// State returns the name of a machine's state, which is the second word of its String.
func State(m sm.Machine) string { return strings.TrimRight(strings.Fields(m.String())[1], ":;") }
