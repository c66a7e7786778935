package txn

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/tests/support/smtest"
)

// A lock without a min_commit_ts accepts any commit_ts, so the machine must wait for PD to pass the floor.
func TestCommitWithoutPushesStaysAboveItsReads(t *testing.T) {
	p := params(view(t, "put a 1"))
	p.NoPush, p.Locks.ReadTS = true, ms(1010)
	r := newCommitRunner(p)
	for _, line := range []string{"start", "prewritten #1", "present #3 T1010"} {
		r.Play(line)
	}
	require.Equal(t, commitLagging, r.c.state)
}

func TestOnlyAWaitingCallerRestartsAStarvedCommit(t *testing.T) {
	for name, c := range map[string]struct {
		restartable, cancels, starved bool
		state                         commitState
	}{
		"restartable": {true, false, true, commitRollingBack},
		"plain":       {false, false, false, commitFetching},
		"cancelled":   {true, true, false, commitFetching},
	} {
		p := params(view(t, "put a 1"))
		p.Restartable = c.restartable
		r := newCommitRunner(p)
		r.Play("start")
		r.Play("prewritten #1")
		for i := range starvingPushes {
			r.Play(fmt.Sprintf("present #%d T%d", 3+2*i, 1010+20*i))
			require.Equal(t, commitDeciding, r.c.state, name)
			if c.cancels {
				r.Play("cancel")
			}
			r.Play(fmt.Sprintf("committed #%d expired a T%d", 4+2*i, 1020+20*i))
		}
		require.Equal(t, c.state, r.c.state, name)
		require.Equal(t, c.starved, r.c.Outcome().Starved, name)
		smtest.Contract(t, r.c)
	}
}

// Three rounds take 50 ms each, but for one that stalls for most of the time until the deadline.
func TestOneStallDoesNotAbortAPushedCommit(t *testing.T) {
	for stalled := 1; stalled < starvingPushes; stalled++ {
		p := params(view(t, "put a 1"))
		p.Deadline = p.Began.Add(10 * time.Second)
		r := newCommitRunner(p)
		r.Play("start")
		r.Play("prewritten #1")
		for i := range starvingPushes {
			r.Play(fmt.Sprintf("present #%d T%d", 3+2*i, 1010+20*i))
			r.Play("advance 50ms")
			if i == stalled {
				r.Play("advance 7s")
			}
			r.Play(fmt.Sprintf("committed #%d expired a T%d", 4+2*i, 1020+20*i))
		}
		require.Equal(t, commitFetching, r.c.state, "round %d", stalled)
	}
}

// Each round takes 100 ms, and the deadline is 10 s after the start. The durations include those near a third of the
// deadline, with which the time for a second run ends between two rounds.
func TestStarvedCommitRestartsWhileASecondRunFits(t *testing.T) {
	const round, limit = 100 * time.Millisecond, 10 * time.Second
	for work := 3 * time.Second; work <= 4600*time.Millisecond; work += 20 * time.Millisecond {
		p := params(view(t, "put a 1"))
		p.Restartable, p.Deadline = true, p.Began.Add(limit)
		r := newCommitRunner(p)
		r.Play("start")
		r.Play("prewritten #1")
		r.Play(fmt.Sprint("advance ", work))
		elapsed := work
		for i := 0; r.c.state == commitFetching; i++ {
			r.Play(fmt.Sprintf("present #%d T%d", 3+2*i, 1010+20*i))
			r.Play(fmt.Sprint("advance ", round))
			r.Play(fmt.Sprintf("committed #%d expired a T%d", 4+2*i, 1020+20*i))
			elapsed += round
		}
		require.True(t, r.c.Outcome().Starved, work)
		require.Greater(t, limit-elapsed, work+round, work)
	}
}
