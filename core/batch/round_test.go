package batch_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/core/batch"
	"github.com/tikvx/tikvx/core/serial"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

const ms = time.Millisecond

// scene is a client's queues with a clock. Its holder has all keys until open is called.
type scene struct {
	batch.Queues
	now    ports.Instant
	holder batch.Call
	calls  []*batch.Call
}

func newScene() *scene {
	s := new(scene)
	s.holder.Init(nil, 0, ports.Never)
	s.Claim(&s.holder, summaryOf("pa pb pc"))
	return s
}

// add begins a call with a timeout, whose first run has taken some work.
func (s *scene) add(p program, timeout, work time.Duration) *batch.Call {
	c, run := new(batch.Call), summaryOf(p)
	c.Init(p, s.now, s.now.Add(timeout))
	run.Work = work
	s.Claim(c, run)
	s.calls = append(s.calls, c)
	return c
}

// open lets the holder leave, and returns the round that follows.
func (s *scene) open() *batch.Round {
	s.Leave(&s.holder, s.now)
	return s.Advance(s.now).Rounds[0]
}

// runAll runs the calls of a shared round, and closes it.
func (s *scene) runAll(r *batch.Round) {
	r.Start(s.now)
	for _, c := range r.Calls() {
		run := &sharedRun{earlier: c.Begin()}
		p := c.Caller.(program)
		got := p.run("A", run)
		s.End(c, s.now, run.summary(p, &got))
	}
	r.Close(s.now)
}

func (s *scene) abortAt(r *batch.Round, key string) {
	result, random := aborted(sm.FailConflict, &serial.Change{Key: []byte(key)}), sm.NewRand(1)
	r.Finish(s.now, &result, &random)
}

func (s *scene) states() (states []batch.State) {
	for _, c := range s.calls {
		states = append(states, c.State())
	}
	return states
}

func TestFunctionHasAQuarterOfTheMostUrgentCallsTime(t *testing.T) {
	allowances := map[time.Duration]time.Duration{time.Minute: time.Second, 400 * ms: 100 * ms, 8 * ms: 10 * ms}
	for timeout, want := range allowances {
		s := newScene()
		s.add("pa", time.Hour, 0)
		r := s.open()
		require.Equal(t, ports.Never, r.CloseAt(), "no call waits")
		s.add("pa", timeout, 0)
		require.Contains(t, s.Advance(0).Due, r)
		require.Equal(t, s.now.Add(want), r.CloseAt())
		require.Nil(t, r.Close(r.CloseAt()))
		s.Advance(0)
		require.Equal(t, []batch.State{batch.Outside, batch.Alone}, s.states())
	}
}

func TestCallThatHasLostItsTurnMakesOneAttemptOfUpdate(t *testing.T) {
	s := newScene()
	slow := s.add("pa", time.Hour, 0)
	r := s.open()
	s.add("pa", time.Second, 0)
	r.Close(r.CloseAt())
	s.Advance(0)
	s.Claim(slow, summaryOf("pa"))
	require.Equal(t, batch.Outside, slow.State(), "although the other call holds the key")
	s.Abort(slow, batch.Conflict{Key: []byte("a"), IsLocked: true}, 0)
	s.Join(slow)
	require.Equal(t, batch.Queued, slow.State())
}

func TestFunctionThatIsKnownToBeSlowGetsNoTurn(t *testing.T) {
	s := newScene()
	s.add("pa", time.Hour, 300*ms)
	s.add("pa", time.Hour, 200*ms)
	s.add("pa", time.Second, 0)
	s.open().Start(0)
	require.Equal(t, []batch.State{batch.Outside, batch.Ready, batch.Queued}, s.states())
}

func TestCallsHoldNoKeyDuringABackoff(t *testing.T) {
	s := newScene()
	s.add("ga pa pb", time.Hour, 0)
	s.add("ga pa pb", time.Hour, 0)
	r := s.open()
	s.runAll(r)
	s.abortAt(r, "b")
	s.Advance(0)
	require.Equal(t, []batch.State{batch.BackingOff, batch.BackingOff}, s.states())
	require.Zero(t, s.Len())
}

func TestAbortShrinksRoundsUnlessAllCallsHaveWrittenItsKey(t *testing.T) {
	for key, want := range map[string]int{"a": 8, "b": 2} {
		s := newScene()
		for range 8 {
			s.add("gb ga pa", time.Hour, 0)
		}
		r := s.open()
		s.runAll(r)
		s.abortAt(r, key)
		s.Join(s.calls[3]) // the calls of one backoff return together
		require.Len(t, s.Advance(0).Rounds[0].Calls(), want)
	}
}

func TestCallTakesTurnsOnTheKeyThatHasAbortedIt(t *testing.T) {
	s := newScene()
	reader := s.add("gb pa", time.Hour, 0)
	s.open()
	s.Claim(reader, summaryOf("gb pa"))
	s.Abort(reader, batch.Conflict{Key: []byte("b")}, 0)
	s.add("pb", time.Hour, 0)
	s.Join(reader)
	s.Advance(0)
	require.Equal(t, []batch.State{batch.Queued, batch.Alone}, s.states())
}

func TestCallGivesWayOnceAfterThreeQuartersOfItsTime(t *testing.T) {
	s := newScene()
	old, young := s.add("pa", 100*ms, 0), s.add("pa", time.Second, 0)
	s.now = s.now.Add(75 * ms)
	require.Equal(t, []*batch.Call{young, old}, s.open().Calls())
}

func TestOnlyACallWithOneKeyWaitsForALock(t *testing.T) {
	for p, want := range map[program]batch.State{"gb la pa": batch.Outside, "pa lb": batch.Queued, "pa db": batch.Queued} {
		s := newScene()
		c := s.add(p, time.Hour, 0)
		s.open()
		s.Claim(c, summaryOf(p))
		s.Abort(c, batch.Conflict{Key: []byte("a"), IsLocked: true}, 0)
		s.Join(c)
		require.Equal(t, want, c.State(), p)
	}
}

func TestRunThatMayHaveReadElsewhereOverwritesNoEarlierWrite(t *testing.T) {
	for p, isAccepted := range map[program]bool{
		"pa": false, "da": false, "ga pa pb": false, "la pa": false, "la": false, "ga la": true, "pc": false,
		"ga pa": true, "sa pa": true, "ga pa db": true,
	} {
		for _, sign := range []batch.Run{{Work: 100 * time.Microsecond}, {ClientHasRead: true}, {}} {
			s := newScene()
			first, second := s.add("pa pb lc", time.Hour, 0), s.add(p, time.Hour, 0)
			s.open().Start(0)
			first.Begin()
			s.End(first, 0, summaryOf("pa pb lc"))
			tx := &sharedRun{earlier: second.Begin()}
			got := p.run("B", tx)
			run := tx.summary(p, &got)
			run.Work, run.ClientHasRead = sign.Work, sign.ClientHasRead
			s.End(second, 0, run)
			hasSign := sign.Work > 0 || sign.ClientHasRead
			require.Equal(t, isAccepted || !hasSign, second.State() == batch.Accepted, "%s, %+v", p, sign)
		}
	}
}

func TestStatesHaveNames(t *testing.T) {
	require.Equal(t, []string{"interrupted", "State(10)"}, []string{batch.Interrupted.String(), batch.State(10).String()})
}
