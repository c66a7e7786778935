package batch_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/core/batch"
	"github.com/tikvx/tikvx/core/serial"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/core/txn"
	"github.com/tikvx/tikvx/ports"
)

func ms(n time.Duration) ports.Instant { return ports.Instant(n * time.Millisecond) }

// Commits take 10 ms. The first call has 400 ms, and the second a minute. They write different keys.
func TestTimeLimitsFollowTheCallWithTheLeastTime(t *testing.T) {
	var config batch.Config
	config.Pace.Observe(10 * time.Millisecond)
	config.Pace.Observe(10 * time.Millisecond)
	require.Equal(t, ms(40), config.Pace.TurnEnd(0))
	b, calls := batch.New(&config), [2]batch.Call{}
	for i, deadline := range []ports.Instant{ms(400), ms(60_000)} {
		calls[i].Init(nil, 0, deadline)
		require.True(t, b.Add(&calls[i], 0))
	}
	_, latest := b.StartBetween()
	require.Equal(t, []ports.Instant{ms(100), ms(200)}, []ports.Instant{latest, b.Seal()})
	require.False(t, b.Add(new(batch.Call), 0))
	b.Start(0)
	for i, closeAt := range []ports.Instant{ms(21), 0} {
		endRun(&calls[i], []program{"pa", "pb"}[i], ms(1))
		require.Equal(t, closeAt, b.CloseAt())
	}
	commit := b.Close(ms(2))
	require.Equal(t, []ports.Instant{ms(101), ms(60_000)}, []ports.Instant{commit.AbortAt, commit.Deadline})
	require.Equal(t, []ports.Instant{ms(400), ms(60_000)}, []ports.Instant{b.Expire(ms(399)), b.Expire(ms(400))})
	require.Equal(t, []batch.State{batch.Unknown, batch.Accepted}, []batch.State{calls[0].State(), calls[1].State()})
}

// startedBatch returns a running batch of n calls with 400 ms each. Commits take 10 ms.
func startedBatch(t *testing.T, n int, serializable bool) (*batch.Batch, []batch.Call) {
	config := &batch.Config{Serializable: serializable}
	config.Pace.Observe(10 * time.Millisecond)
	b, calls := batch.New(config), make([]batch.Call, n)
	for i := range calls {
		calls[i].Init(nil, 0, ms(400))
		require.True(t, b.Add(&calls[i], 0))
	}
	b.Seal()
	b.Start(0)
	return b, calls
}

func endRun(c *batch.Call, p program, at ports.Instant) {
	run := &sharedRun{earlier: c.Begin()}
	c.End(at, run.summary(p, p.run("A", run)))
}

// The first call writes a. The run of the second ends after half of its time.
func TestOnlyACallThatWouldConflictAloneStaysLonger(t *testing.T) {
	for _, tt := range []struct {
		program      program
		serializable bool
		endsAt       ports.Instant
		want         batch.State
	}{
		{"pa", false, ms(200), batch.Accepted},
		{"pa", false, ms(370), batch.Alone},
		{"pb", false, ms(200), batch.Alone},
		{"ga pb", false, ms(200), batch.Alone},
		{"ga pb", true, ms(200), batch.Ready},
	} {
		_, calls := startedBatch(t, 2, tt.serializable)
		endRun(&calls[0], "pa", ms(1))
		endRun(&calls[1], tt.program, tt.endsAt)
		require.Equal(t, tt.want, calls[1].State(), "%+v", tt)
	}
}

func TestFirstCallOfASharedKeyStaysLongerToo(t *testing.T) {
	b, calls := startedBatch(t, 2, false)
	endRun(&calls[0], "pa", ms(1))
	endRun(&calls[1], "pa", ms(2))
	require.Equal(t, ms(191), b.Close(ms(2)).AbortAt)
}

// The commit meets a conflict at a, after half of the calls' time.
func TestConflictKeepsOnlyTheCallsOfHotKeysInBatches(t *testing.T) {
	b, calls := startedBatch(t, 4, false)
	for i, p := range []program{"pa", "pb", "pb", "pc"} {
		endRun(&calls[i], p, ms(1))
	}
	require.NotNil(t, b.Close(ms(1)))
	random := sm.NewRand(1)
	b.Finish(ms(380), &batch.Result{
		Outcome: txn.Outcome{Kind: txn.Aborted, Failure: sm.Failure{Code: sm.FailConflict}},
		Cause:   &serial.Change{Key: []byte("a")},
	}, &random)
	for i, want := range []batch.State{batch.Queued, batch.Queued, batch.Queued, batch.Alone} {
		require.Equal(t, want, calls[i].State(), "call %d", i)
	}
}

// A function takes 110 ms of the call's 400. A second run would end too late for a shared commit, and a third too late
// for the deadline.
func TestCallWithoutTimeForAnotherSharedRunRunsAlone(t *testing.T) {
	for took, want := range map[ports.Instant]batch.State{ms(50): batch.Queued, ms(110): batch.Alone} {
		b, calls := startedBatch(t, 2, false)
		endRun(&calls[0], "pa", took)
		endRun(&calls[1], "pb", took)
		require.NotNil(t, b.Close(took))
		result, random := heldLock([]byte("a"), 0), sm.NewRand(1)
		b.Finish(took+ms(1), &result, &random)
		require.Equal(t, want, calls[1].State())
	}
}
