package drive

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/core/tables"
	"github.com/tikvx/tikvx/ports"
)

// quota is a custom table. It defines its own types of fact, lookup and view.
type quota struct {
	left, sweeps int
	// view is the most recently published view.
	view *quotaView
}

type (
	spent     struct{ units int }
	refill    struct{ units int }
	quotaView struct{ left int }
)

func (q *quota) Learns(_ *sm.Env, _ ports.Instant, fact *ports.Fact) bool {
	_, mine := fact.Value.(*spent)
	return mine
}

func (q *quota) Answers(ask *ports.Ask) bool { _, mine := ask.Value.(*refill); return mine }

func (q *quota) Publish(v *sm.Views) bool {
	if q.view != nil && q.view.left == q.left {
		return false
	}
	q.view = &quotaView{q.left}
	sm.SetView(v, q.view)
	return true
}

func (q *quota) Step(_ *sm.Env, ev *ports.Event, out *sm.Effects) {
	switch ev.Kind {
	case ports.EventLearn:
		q.left -= ev.Fact.Value.(*spent).units
	case ports.EventAsk:
		q.left += ev.Ask.Value.(*refill).units
		out.Tell(ev.Ask.Waiter, ports.Cause{})
	case ports.EventSweep:
		q.sweeps++
	default:
	}
}

func (q *quota) Done() bool             { return false }
func (q *quota) Fingerprint(h *sm.Hash) { h.Int(q.left) }
func (q *quota) String() string         { return "quota" }

// spender is a state machine that spends 3 units, requests 10 more and waits for the table's response.
type spender struct {
	gen   uint32
	seen  *quotaView
	cause ports.CauseKind
	done  bool
}

func (s *spender) Step(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	switch ev.Kind {
	case ports.EventStart:
		out.Learn(&ports.Fact{Kind: ports.FactValue, Value: &spent{3}})
		tok := env.Token()
		s.gen = tok.Gen
		out.Ask(tok, &ports.Ask{Kind: ports.AskValue, Value: &refill{10}, Deadline: ports.Never})
	case ports.EventTell:
		s.seen, s.cause, s.done = sm.ViewOf[*quotaView](env), ev.Cause.Kind, true
		out.Answer()
	default:
	}
}

func (s *spender) Done() bool             { return s.done }
func (s *spender) Fingerprint(h *sm.Hash) { h.Gen(s.gen) }
func (s *spender) String() string         { return "spender" }

// The driver runs a custom table without knowing its type. A lookup for a missing table fails at once.
func TestDriverRunsCustomTable(t *testing.T) {
	for _, present := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			f, mine := &fakePorts{Timers: &clock{time.Now()}}, &quota{left: 5}
			list := tables.New()
			if present {
				list = append(list, mine)
			}
			d := build(Config{Network: f, Oracle: f, Placement: f, Timers: f, Knobs: sm.DefaultKnobs(), LetPanic: true}, list)
			d.startLoops()
			op := NewPool[spender](d, key.Codec{}).Op()
			require.NoError(t, op.Run(context.Background()))
			if present {
				require.Equal(t, &quotaView{left: 12}, op.Machine.seen)
				require.Equal(t, ports.CauseNone, op.Machine.cause)
			} else {
				require.Nil(t, op.Machine.seen)
				require.Equal(t, ports.CauseUnimplemented, op.Machine.cause)
			}
			op.Release()
			advanceTime(2 * sweepInterval)
			closeDriver(t, d)
			require.Equal(t, present, mine.sweeps > 0)
		})
	}
}
