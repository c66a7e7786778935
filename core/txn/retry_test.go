package txn

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

func TestRetryableFailureCodes(t *testing.T) {
	for code := sm.FailNone; code <= sm.FailTooOld; code++ {
		want := code == sm.FailConflict || code == sm.FailTxnAborted || code == sm.FailTxnTooOld || code == sm.FailTooOld
		require.Equal(t, want, Retryable(&sm.Failure{Code: code}), code)
	}
	require.False(t, Retryable(&sm.Failure{Code: sm.FailTooOld + 1}))
}

func TestRetryOnlyAbortedRunsBeforeDeadline(t *testing.T) {
	rnd := sm.NewRand(1)
	conflict := sm.Failure{Code: sm.FailConflict}
	for _, c := range []struct {
		name     string
		outcome  Outcome
		deadline ports.Instant
		again    bool
	}{
		{"a conflict", Outcome{Kind: Aborted, Failure: conflict}, ports.Never, true},
		{"success", Outcome{Kind: Committed}, ports.Never, false},
		{"never after unknown, whatever the failure", Outcome{Kind: Unknown, Failure: conflict}, ports.Never, false},
		{"not what would fail again", Outcome{Kind: Aborted, Failure: sm.Failure{Code: sm.FailKeyExists}}, ports.Never,
			false},
		{"not past the deadline", Outcome{Kind: Aborted, Failure: conflict}, 10, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			var r Retry
			_, again := r.Next(&c.outcome, 10, c.deadline, &rnd)
			require.Equal(t, c.again, again)
		})
	}
}

// The backoffs are spread below 1, 2, 4, … 100 ms.
func TestRetryBackoffGrowsExponentially(t *testing.T) {
	rnd := sm.NewRand(1)
	o := Outcome{Kind: Aborted, Failure: sm.Failure{Code: sm.FailConflict}}
	longest := [40]time.Duration{}
	for range 200 {
		var r Retry
		for run := range longest {
			pause, again := r.Next(&o, 0, ports.Never, &rnd)
			require.True(t, again)
			longest[run] = max(longest[run], pause)
		}
	}
	for run, pause := range longest {
		limit := retryCap
		if run < 7 {
			limit = time.Millisecond << run
		}
		require.Less(t, pause, limit, run)
		require.Greater(t, pause, limit*9/10, run)
	}
}

// The older the blocking transaction, the longer the backoff, up to a second.
func TestRetryBackoffGrowsWithHolderAge(t *testing.T) {
	rnd := sm.NewRand(1)
	for held, longest := range map[int64]time.Duration{2000: 200 * time.Millisecond, 60_000: time.Second} {
		f := sm.Failure{Code: sm.FailConflict, Wait: sm.Wait{
			Holder: ports.ComposeTimestamp(1000, 0), Seen: ports.ComposeTimestamp(1000+held, 0),
		}}
		for range 100 {
			var r Retry
			pause, again := r.Next(&Outcome{Kind: Aborted, Failure: f}, 0, ports.Never, &rnd)
			require.True(t, again)
			require.GreaterOrEqual(t, pause, longest/2)
			require.Less(t, pause, longest)
		}
	}
}

// The backoffs are spread below 2, 4, 8, 16 and 32 commit times, five seconds, and a quarter of the remaining time.
func TestSerializableBackoffGrowsWithTheCommitTime(t *testing.T) {
	rnd := sm.NewRand(1)
	o := Outcome{Kind: Aborted, Failure: sm.Failure{Code: sm.FailConflict}}
	const ms = time.Millisecond
	for _, c := range []struct {
		commit, remaining time.Duration
		limits            []time.Duration
	}{
		{20 * ms, time.Minute, []time.Duration{40 * ms, 80 * ms, 160 * ms, 320 * ms, 640 * ms, 640 * ms}},
		{time.Second, time.Minute, []time.Duration{2000 * ms, 4000 * ms, 5000 * ms}},
		{300 * ms, time.Second, []time.Duration{250 * ms}},
	} {
		longest := make([]time.Duration, len(c.limits))
		for range 200 {
			var r Retry
			for run := range longest {
				r.SerializableCommitFailed(c.commit)
				pause, _ := r.Next(&o, 0, ports.Instant(0).Add(c.remaining), &rnd)
				longest[run] = max(longest[run], pause)
			}
		}
		require.InEpsilonSlice(t, c.limits, longest, 0.1)
	}
}

func TestPipelinedBackoffGrowsWithTheRunTime(t *testing.T) {
	rnd := sm.NewRand(1)
	o := Outcome{Kind: Aborted, Failure: sm.Failure{Code: sm.FailConflict}}
	now := ports.Instant(0).Add(time.Minute)
	for _, c := range []struct {
		extensible bool
		deadline   ports.Instant
		limits     []time.Duration
	}{
		{true, ports.Instant(0).Add(5 * time.Second), []time.Duration{2 * time.Minute, 4 * time.Minute, 4 * time.Minute}},
		{false, now.Add(13 * time.Minute), []time.Duration{2 * time.Minute, 3 * time.Minute}},
	} {
		var r Retry
		next := func() (pause, remaining time.Duration) {
			deadline := r.PipelinedRunFailed(&o, 0, now, c.deadline, c.extensible, &rnd)
			pause, again := r.Next(&o, now, deadline, &rnd)
			require.True(t, again)
			return pause, deadline.Sub(now) - pause
		}
		first, _ := next()
		require.Less(t, first, retryBase)
		for _, limit := range c.limits {
			pause, remaining := next()
			require.GreaterOrEqual(t, pause, limit/2)
			require.Less(t, pause, limit)
			if c.extensible {
				require.Equal(t, 4*time.Second, remaining, "a backoff counts as a second, so the retries end")
			} else {
				require.Equal(t, 13*time.Minute-pause, remaining)
			}
		}
	}
}

// Only the second slow run causes a long backoff, even if a quick run lies between the two.
func TestPipelinedBackoffIgnoresASingleSlowRun(t *testing.T) {
	const quick, slow = 10 * time.Millisecond, 5 * time.Second
	var r Retry
	rnd := sm.NewRand(1)
	o := Outcome{Kind: Aborted, Failure: sm.Failure{Code: sm.FailConflict}}
	backoffAfter := func(run time.Duration) time.Duration {
		now := ports.Instant(0).Add(run)
		pause, again := r.Next(&o, now, r.PipelinedRunFailed(&o, 0, now, now.Add(time.Minute), true, &rnd), &rnd)
		require.True(t, again)
		return pause
	}
	for _, run := range []time.Duration{quick, quick, slow, quick} {
		require.Less(t, backoffAfter(run), retryCap)
	}
	require.Greater(t, backoffAfter(slow), slow)
	require.Less(t, backoffAfter(quick), retryCap)
}

// Each run takes a minute. The timeouts suffice for the given number of runs.
func TestPipelinedBackoffLeavesTimeForTheRetry(t *testing.T) {
	for name, c := range map[string]struct {
		commitTS   ports.Timestamp
		timeout    time.Duration
		extensible bool
		runs       int
	}{
		"committed rival": {commitTS: 7, timeout: 301 * time.Second, runs: 5},
		"near deadline":   {timeout: 181 * time.Second, runs: 3},
		"short default":   {timeout: time.Second, extensible: true, runs: 5},
	} {
		var r Retry
		var now ports.Instant
		rnd, deadline := sm.NewRand(1), now.Add(c.timeout)
		conflict := &ports.KeyError{Kind: ports.KeyWriteConflict, ConflictCommitTS: c.commitTS}
		o := Outcome{Kind: Aborted, Failure: sm.Failure{Code: sm.FailConflict, KeyError: conflict}}
		for range c.runs - 1 {
			end := now.Add(time.Minute)
			deadline = r.PipelinedRunFailed(&o, now, end, deadline, c.extensible, &rnd)
			pause, again := r.Next(&o, end, deadline, &rnd)
			require.True(t, again, name)
			now = end.Add(pause)
		}
		require.True(t, c.extensible || now.Add(time.Minute) < deadline, name)
	}
}
