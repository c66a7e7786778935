package ts_test

import (
	"fmt"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/core/ts"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/support/smtest"
)

func newClock() *smtest.Runner {
	clock := &ts.Clock{}
	r := smtest.NewRunner(clock)
	r.Status = func() string {
		changed := clock.Changed()
		v := clock.View()
		return fmt.Sprintf("%s: %d at %s changed=%v", clock, v.TS, time.Duration(v.At), changed)
	}
	r.Commands = map[string]func([]string) (ports.Event, error){
		"learn": func(args []string) (ports.Event, error) {
			n, err := strconv.ParseUint(args[0], 10, 64)
			fact := &ports.Fact{Kind: ports.FactTimestamp, CommitTS: ports.Timestamp(n)}
			return ports.Event{Kind: ports.EventLearn, Fact: fact}, err
		},
	}
	return r
}

func TestClockTransitions(t *testing.T) {
	states := map[string]string{"idle": "", "asked": "start", "asleep": "start\ntimestamp #1 42"}
	transitions := map[string]map[ports.EventKind]string{
		"idle":   {ports.EventStart: "asked"},
		"asked":  {ports.EventTimestamp: "asleep", ports.EventRefused: "asleep"},
		"asleep": {ports.EventTimer: "asked"},
	}
	for state, script := range states {
		for kind := range ports.EventKind(ports.EventKinds) {
			for _, ownToken := range []bool{true, false} {
				r := newClock()
				r.Play(script)
				require.Equal(t, "ts.Clock "+state, r.Machine.String())
				ev := ports.Event{Kind: kind, TS: 42, Fact: &ports.Fact{Kind: ports.FactTxn, CommitTS: 77}}
				sent, ok := r.Sent(r.Pending())
				if ok && ownToken {
					ev.Tok = sent.Tok
				}
				want, moved := transitions[state][kind]
				if !moved || !ownToken && kind != ports.EventStart {
					want = state
				}
				if kind == ports.EventTimer && ownToken && state == "asleep" {
					r.Now = sent.At
				}
				r.Feed(ev)
				require.Equal(t, "ts.Clock "+want, r.Machine.String(), "%s on %d, mine %v", state, kind, ownToken)
				if want == state {
					require.Empty(t, r.Effects)
				}
				require.NotEqual(t, ports.Timestamp(77), r.Machine.(*ts.Clock).View().TS, "that was no timestamp fact")
				require.False(t, r.Machine.Done())
			}
		}
	}
}

// The clock's timestamp never decreases, regardless of the order in which timestamps arrive.
func TestClockIsMonotone(t *testing.T) {
	r := newClock()
	var last sm.Clock
	for i, n := range []ports.Timestamp{5, 9, 7, 9, 3, 12} {
		r.Now = ports.Instant(i + 1)
		r.Feed(ports.Event{Kind: ports.EventLearn, Fact: &ports.Fact{Kind: ports.FactTimestamp, CommitTS: n}})
		v := r.Machine.(*ts.Clock).View()
		require.GreaterOrEqual(t, v.TS, last.TS)
		require.Equal(t, v.TS == last.TS, v.At == last.At, "an older timestamp must not update the arrival time")
		last = v
	}
	require.Equal(t, sm.Clock{TS: 12, At: 6}, last)
}

func TestClockContract(t *testing.T) {
	r := newClock()
	r.Play("start\ntimestamp #1 42\nlearn 50")
	smtest.Contract(t, r.Machine.(*ts.Clock))
}

func TestClockIgnoresNilFact(t *testing.T) {
	r := newClock()
	r.Feed(ports.Event{Kind: ports.EventLearn})
	require.False(t, r.Machine.(*ts.Clock).Changed())
}

// The clock accepts a newer timestamp, unless it was updated very recently.
func TestClockSkipsFrequentUpdates(t *testing.T) {
	knobs := sm.DefaultKnobs()
	for _, tt := range []struct {
		view sm.Clock
		now  time.Duration
		want bool
	}{
		{sm.Clock{}, 0, true},
		{sm.Clock{TS: 41}, knobs.ClockInterval, true},
		{sm.Clock{TS: 42}, knobs.ClockInterval, false},
		{sm.Clock{TS: 41}, time.Millisecond, false},
	} {
		fact, env := &ports.Fact{Kind: ports.FactTimestamp, CommitTS: 42}, &sm.Env{Knobs: &knobs, Clock: tt.view}
		require.Equal(t, tt.want, new(ts.Clock).Learns(env, ports.Instant(tt.now), fact), "%+v", tt)
	}
}
