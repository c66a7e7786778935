package sim

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/ports"
)

// askTimestamp requests a timestamp with a timeout of 10 s.
func (s *harness) askTimestamp() uint32 {
	tok := s.tok()
	s.c.Timestamp(s.w.Now().Add(10*time.Second), tok, s)
	return tok.Gen
}

func TestPauseHoldsBackRequestsAndDeliversThemInOrder(t *testing.T) {
	s := newHarness(t, rawConfig(Boring{}, 0))
	inFlight := s.send(put("k", "first"))
	require.True(t, s.w.Pause("c", 5*time.Second))
	end := s.w.Now().Add(5 * time.Second)
	write, ts := s.send(put("k", "second")), s.askTimestamp()

	other := &harness{t: t, w: s.w, c: s.w.Client("other"), events: map[uint32][]ports.Event{}}
	require.Less(t, other.await(other.send(put("other", "v"))).Now, end)
	s.w.Run(end-1, nil)
	require.Empty(t, s.events)
	require.Empty(t, s.rawValue("k"))

	require.Equal(t, ports.EventReply, s.await(inFlight).Kind)
	require.Equal(t, ports.EventReply, s.await(write).Kind)
	require.Equal(t, "second", s.rawValue("k"))
	require.Equal(t, defaultEpoch+int64(end)/1e6, s.await(ts).TS.Physical())
	s.drain()
	require.Len(t, s.events[ts], 1)
	require.EqualValues(t, 1, s.w.Counts()[FaultFreeze])
}

func TestPausedRequestsTimeOutAndStillReachTheStore(t *testing.T) {
	for name, end := range map[string]func(*World){
		"heal": (*World).Heal, "repair": (*World).Repair, "zero": func(w *World) { w.Pause("c", 0) },
	} {
		s := newHarness(t, rawConfig(Boring{}, 0))
		require.True(t, s.w.Pause("c", ports.Forever))
		write, ts := s.send(put("k", "v")), s.askTimestamp()
		require.Equal(t, ports.EventLost, s.await(write).Kind)
		require.Equal(t, ports.CauseTimeout, s.await(ts).Cause.Kind)
		s.drain()
		require.Empty(t, s.rawValue("k"))
		end(s.w)
		s.drain()
		require.Equal(t, "v", s.rawValue("k"), name)
		require.Len(t, s.events[write], 1)
		require.Len(t, s.events[ts], 1)
	}
}

func TestAnotherPauseReplacesTheEnd(t *testing.T) {
	for _, d := range []time.Duration{time.Second, 7 * time.Second} {
		s := newHarness(t, rawConfig(Boring{}, 0))
		begin := s.w.Now()
		s.w.Pause("c", 4*time.Second)
		s.w.Pause("c", d)
		require.Equal(t, d, s.await(s.askTimestamp()).Now.Sub(begin).Truncate(time.Second))
	}
}

func TestPauseOfAnUnknownClientDoesNothing(t *testing.T) {
	s := newHarness(t, rawConfig(Boring{}, 0))
	require.False(t, s.w.Pause("other", time.Second))
	require.Zero(t, s.w.Counts())
}

func TestTimestampsFollowTheClockForwardAndNeverBack(t *testing.T) {
	s := newHarness(t, Config{Chooser: Boring{}})
	first := s.w.Reserve(1)
	elapsed := func() time.Duration { return s.w.Reserve(1).Time().Sub(first.Time()) }
	s.w.StepClock(time.Hour)
	require.Equal(t, time.Hour, elapsed())

	s.runFor(time.Second) // the TSO's physical time advances without requests too
	s.w.StepClock(-5 * time.Second)
	s.w.Heal()
	for range 6 {
		last := s.w.Allocated()
		require.Equal(t, time.Hour+time.Second, elapsed())
		require.Greater(t, s.w.Allocated(), last)
		s.runFor(time.Second)
	}
	require.Equal(t, time.Hour+2*time.Second, elapsed())
	require.EqualValues(t, 2, s.w.Counts()[FaultOracleGap])
}

func TestStepOfTheClockDoesNotExpireRawKeys(t *testing.T) {
	config := rawConfig(Boring{}, 0)
	config.API = APIV1TTL
	s := newHarness(t, config)
	s.await(s.send(&ports.RawPutRequest{Key: []byte("k"), Value: []byte("v"), TTL: 60}))
	s.w.StepClock(time.Hour)
	reply := s.await(s.send(&ports.RawGetRequest{Key: []byte("k")})).Reply
	require.Equal(t, "v", string(reply.(*ports.RawGetReply).Value))
}

func TestScriptPausesAndStepsTheClock(t *testing.T) {
	s := scripted(t, "pause for=3s verb=Prewrite nth=2\nstep-clock by=1h verb=Commit\nstep-clock by=-2h verb=Get")
	begin := s.w.Now()
	require.Less(t, s.await(s.send(prewriteOf(10, "a", "a"))).Now.Sub(begin), time.Second)
	require.Greater(t, s.await(s.send(prewriteOf(10, "a", "b"))).Now.Sub(begin), 3*time.Second)

	before := s.w.Reserve(1).Time()
	s.await(s.send(commitOf(10, "a", "a")))
	require.Equal(t, time.Hour, s.w.Reserve(1).Time().Sub(before).Round(time.Second))
	s.await(s.send(&ports.GetRequest{Key: []byte("a"), TS: 20}))
	s.drain()
	require.Equal(t, time.Hour, s.w.Reserve(1).Time().Sub(before).Round(time.Second))
	for _, line := range s.w.ScriptLines() {
		require.Equal(t, 1, line.Struck, line.Text)
	}
}
