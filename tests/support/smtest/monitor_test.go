package smtest_test

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/support/smtest"
)

// sleeper arms one timer, and ends with the first event that it accepts.
type sleeper struct {
	accepts func(ev *ports.Event, gen uint32) bool
	// emitsAnswer makes the machine emit EffectAnswer when it finishes.
	emitsAnswer bool
	gen         uint32
	done        bool
}

func (s *sleeper) Step(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	switch {
	case ev.Kind == ports.EventStart:
		tok := env.Token()
		s.gen = tok.Gen
		out.Arm(tok, 1, "")
	case !s.done && s.accepts(ev, s.gen):
		if s.done = true; s.emitsAnswer {
			out.Answer()
		}
	}
}

func (s *sleeper) Done() bool             { return s.done }
func (s *sleeper) Fingerprint(h *sm.Hash) { h.Bool(s.done) }
func (s *sleeper) String() string         { return "sleeper" }

// violations is a [smtest.TB] that records the reported errors.
type violations []string

func (*violations) Helper() {}

func (v *violations) Errorf(format string, args ...any) {
	*v = append(*v, fmt.Sprintf(format, args...))
}

func TestMonitorReportsViolations(t *testing.T) {
	sound := func(ev *ports.Event, gen uint32) bool { return ev.Kind == ports.EventTimer && ev.Tok.Gen == gen }
	anyKind := func(ev *ports.Event, gen uint32) bool { return ev.Tok.Gen == gen }
	anyTimer := func(ev *ports.Event, _ uint32) bool { return ev.Kind == ports.EventTimer }
	nothing := func(*ports.Event, uint32) bool { return false }
	changed := violations{"sleeper: changed by an event that answers nothing"}
	unfinished := violations{"sleeper: not done, although all its effects have been answered"}
	for name, c := range map[string]struct {
		machine      sleeper
		idle, cancel bool
		want         violations
	}{
		"sound":                  {machine: sleeper{accepts: sound}},
		"ignores the kind":       {machine: sleeper{accepts: anyKind}, want: changed},
		"ignores the generation": {machine: sleeper{accepts: anyTimer}, want: changed},
		"emits": {
			machine: sleeper{accepts: anyTimer, emitsAnswer: true},
			want:    violations{"sleeper: emits answer on an event of kind 4 that answers nothing"},
		},
		"never ends":           {machine: sleeper{accepts: nothing}, want: unfinished},
		"waits for its caller": {machine: sleeper{accepts: nothing}, idle: true},
		"waits after a cancel": {machine: sleeper{accepts: nothing}, idle: true, cancel: true, want: unfinished},
	} {
		t.Run(name, func(t *testing.T) {
			var got violations
			monitor := smtest.NewMonitor(&got)
			monitor.Idle = func(sm.Machine) bool { return c.idle }
			var env sm.Env
			step := func(ev ports.Event) {
				var out sm.Effects
				c.machine.Step(&env, &ev, &out)
				monitor.Inspect(&c.machine, &env, &ev, &out)
			}
			step(ports.Event{Kind: ports.EventStart})
			if c.cancel {
				step(ports.Event{Kind: ports.EventCancel})
			}
			step(ports.Event{Kind: ports.EventTimer, Tok: ports.Tok{Gen: c.machine.gen}})
			require.Equal(t, c.want, got)
		})
	}
}
