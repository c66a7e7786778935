package batch_test

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/core/batch"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/core/txn"
	"github.com/tikvx/tikvx/ports"
)

// client runs batches of calls with a minute each. Its commits take 10 ms.
type client struct {
	t      *testing.T
	config batch.Config
	now    ports.Instant
}

func newClient(t *testing.T) *client {
	c := &client{t: t}
	c.config.Pace.Observe(10 * time.Millisecond)
	return c
}

// run runs the programs in a new batch.
func (c *client) run(programs ...program) (*batch.Batch, []*batch.Call) {
	b := batch.New(&c.config)
	for _, p := range programs {
		call := new(batch.Call)
		call.Init(p, c.now, c.now.Add(time.Minute))
		require.True(c.t, b.Add(call, c.now))
	}
	c.start(b)
	return b, b.Calls()
}

func (c *client) start(b *batch.Batch) {
	b.Seal()
	b.Start(c.now)
	for _, call := range b.Calls() {
		endRun(call, call.Caller.(program), c.now)
	}
}

// finish lets the commit of a batch end after the given time.
func (c *client) finish(b *batch.Batch, took time.Duration, result batch.Result) []*batch.Batch {
	require.NotNil(c.t, b.Close(c.now))
	result.Since, c.now = c.now, c.now.Add(took)
	random := sm.NewRand(1)
	return b.Finish(c.now, &result, &random)
}

// laneOf returns the batch that a new call joins after its first run, or nil if that run is accepted.
func (c *client) laneOf(p program) *batch.Batch {
	_, calls := c.run(p)
	if calls[0].State() == batch.Accepted {
		return nil
	}
	require.Equal(c.t, batch.Postponed, calls[0].State())
	return calls[0].JoinLane(&c.config, c.now)
}

// unanswered is the result of a commit that has given up on the regions of some keys. Each key has its own region.
func unanswered(keys ...byte) batch.Result {
	r := aborted(sm.FailDeadline, nil)
	for _, k := range keys {
		r.Unanswered = append(r.Unanswered, ports.KeyRange{Start: []byte{k}, End: []byte{k + 1}})
	}
	return r
}

var committed = batch.Result{Outcome: txn.Outcome{Kind: txn.Committed}}

func TestOnlyLastingTroubleBlocksARange(t *testing.T) {
	for name, tt := range map[string]struct {
		took    time.Duration
		result  batch.Result
		blocked bool
	}{
		"held lock":           {time.Millisecond, heldLock([]byte("a"), 40*time.Millisecond), true},
		"lock of a commit":    {time.Millisecond, heldLock([]byte("a"), 39*time.Millisecond), false},
		"unresponsive region": {10 * time.Millisecond, unanswered('a'), true},
		"too little time":     {9 * time.Millisecond, unanswered('a'), false},
	} {
		c := newClient(t)
		b, _ := c.run("pa", "pb")
		c.finish(b, tt.took, tt.result)
		require.Equal(t, tt.blocked, c.laneOf("pa") != nil, name)
		require.Nil(t, c.laneOf("ga pb"), name)
		c.now = c.now.Add(10 * time.Second)
		require.Nil(t, c.laneOf("pa"), name)
	}
}

func TestCallsOfALockedKeyShareItsLaneUntilACommitGetsPast(t *testing.T) {
	c := newClient(t)
	b, _ := c.run("pa", "pa", "pb")
	retries := c.finish(b, time.Millisecond, heldLock([]byte("a"), time.Second))
	require.Len(t, retries, 2)
	require.Nil(t, retries[0].Lane())
	first := retries[1]
	require.Same(t, first, c.laneOf("pa"))

	c.start(first)
	second := c.laneOf("pa")
	require.Equal(t, []*batch.Batch{second}, c.finish(first, time.Millisecond, heldLock([]byte("a"), time.Second)))
	require.Len(t, second.Calls(), 4)

	c.start(second)
	third := c.laneOf("pa")
	require.Same(t, first.Lane(), third.Lane())
	require.Equal(t, []*batch.Batch{third}, c.finish(second, time.Millisecond, committed))
	require.Nil(t, third.Lane())
	require.Nil(t, c.laneOf("pa"))
}

func TestRegionThatRespondsLeavesTheLaneOfTheOthers(t *testing.T) {
	c := newClient(t)
	b, _ := c.run("pa", "pb", "pb")
	retries := c.finish(b, 20*time.Millisecond, unanswered('a', 'b'))
	require.Len(t, retries, 1)
	c.start(retries[0])
	lane := retries[0].Lane()
	retries = c.finish(retries[0], time.Millisecond, unanswered('b'))
	require.Len(t, retries, 2)
	require.Same(t, lane, retries[0].Lane())
	require.Same(t, retries[1], c.laneOf("pa"), "the commit may not have tried that region")

	c.start(retries[0])
	c.finish(retries[0], time.Millisecond, committed)
	require.Nil(t, c.laneOf("pa"))
	require.NotNil(t, c.laneOf("pb"))
}

// In the lane of the unresponsive regions, the calls of all locked keys would abort each other, and those of a hot key.
func TestHeldLockDoesNotMakeItsRegionUnresponsive(t *testing.T) {
	region := unanswered('a')
	region.Unanswered[0].End = []byte("z")
	t.Run("a slow commit of the lock's lane", func(t *testing.T) {
		c := newClient(t)
		b, _ := c.run("pa", "pa")
		locked := c.finish(b, time.Millisecond, heldLock([]byte("a"), time.Second))[0]
		c.start(locked)
		c.finish(locked, 20*time.Millisecond, region)
		require.Nil(t, c.laneOf("pb"))
	})
	t.Run("the region reports the lock", func(t *testing.T) {
		c := newClient(t)
		b, _ := c.run("pa", "pa")
		silent := c.finish(b, 20*time.Millisecond, region)[0]
		c.start(silent)
		locked := c.finish(silent, time.Millisecond, heldLock([]byte("a"), time.Second))[0]
		require.Nil(t, c.laneOf("pb"))
		require.Same(t, locked, c.laneOf("pa"))
	})
	t.Run("unless the report is slow too", func(t *testing.T) {
		c := newClient(t)
		b, _ := c.run("pa", "pa")
		silent := c.finish(b, 20*time.Millisecond, region)[0]
		c.start(silent)
		c.finish(silent, 40*time.Millisecond, heldLock([]byte("a"), time.Second))
		require.NotNil(t, c.laneOf("pb"))
	})
}

// Each new call must cause a constant number of runs, however many calls wait. A young lock is tried more often.
func TestNewCallShortensTheBackoffOfALane(t *testing.T) {
	for _, tt := range []struct {
		calls     int
		age, wait time.Duration
	}{
		{2, time.Minute, 20 * time.Millisecond},
		{20, time.Minute, 110 * time.Millisecond},
		{20, 960 * time.Millisecond, 30 * time.Millisecond},
	} {
		c := newClient(t)
		b, _ := c.run(slices.Repeat([]program{"pa"}, tt.calls)...)
		waiting := c.finish(b, time.Millisecond, heldLock([]byte("a"), tt.age))[0]
		earliest, _ := waiting.StartBetween()
		require.Greater(t, earliest, c.now.Add(tt.wait))
		require.Same(t, waiting, c.laneOf("pa"))
		earliest, _ = waiting.StartBetween()
		require.Equal(t, c.now.Add(tt.wait), earliest)
	}
}

func TestSecondHeldLockKeepsOnlyCallsThatShareAKeyTogether(t *testing.T) {
	c := newClient(t)
	b, calls := c.run("pa", "pb", "pc", "pd", "pd")
	others := c.finish(b, time.Millisecond, heldLock([]byte("a"), time.Second))[0]
	require.Equal(t, calls[1:], others.Calls())

	c.start(others)
	others = c.finish(others, time.Millisecond, heldLock([]byte("b"), time.Second))[0]
	require.Equal(t, calls[3:], others.Calls())
	require.Equal(t, batch.Alone, calls[2].State())
}
