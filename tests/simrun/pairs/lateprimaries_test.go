package pairs

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// latePrimaryPlan is the reduced plan of seed 41310814. The pipelined t0 blocks the primary of t1, whose other lock
// blocks the async commit of t2. A read of t0 then waits for t2, which has the given options.
func latePrimaryPlan(options ...string) *Plan {
	on := func(name string, keys ...string) step { return step{call: callNamed(name), keys: keys} }
	read := on("Snapshot.BatchGet", "b/abcdefgh")
	read.source, read.pause = "Client.Snapshot", time.Second
	return &Plan{
		splits: []string{"b2"}, clients: [2]clientPlan{{options: []string{"FastCommits"}}},
		programs: []program{
			{client: 1, opener: "Client.Update", options: []string{"Pipelined"}, body: []step{
				on("Txn.Put", "a1"), on("Txn.Flush", "a1"), read,
			}},
			{delay: 100 * time.Millisecond, opener: "Client.Update", options: []string{"TwoPhaseOnly"}, body: []step{
				on("Txn.Lock", "c1"), on("Txn.Put", "a1"),
			}},
			{delay: 200 * time.Millisecond, opener: "Client.Update", options: options, body: []step{
				on("Txn.Get", "b2"), on("Txn.Lock", "b/abcdefgh"), on("Txn.Put", "c1"), on("Txn.Put", "b/abcdefgh"),
			}},
		},
	}
}

func TestOnlyAPessimisticCommitsWaitForAPrimaryIsExcused(t *testing.T) {
	for name, c := range map[string]struct {
		plan                *Plan
		lockTTL, maxLockTTL time.Duration
		excused             bool
	}{
		"20 s":       {latePrimaryPlan("Pessimistic"), 3 * time.Second, 20 * time.Second, true},
		"22 s":       {latePrimaryPlan("Pessimistic"), 3 * time.Second, 22 * time.Second, false},
		"optimistic": {latePrimaryPlan(), 15 * time.Second, 20 * time.Second, false},
	} {
		knobs := sm.DefaultKnobs()
		knobs.LockTTL, knobs.MaxLockTTL = c.lockTTL, c.maxLockTTL
		result := Run(c.plan, Config{clientOptions: []app.ClientOption{app.WithKnobs(knobs)}})
		require.Greater(t, result.Took, readBound+2*time.Second, name)
		if c.excused {
			require.Empty(t, result.Wrong, name)
		} else {
			require.Contains(t, strings.Join(result.Wrong, "\n"), "no progress: the read takes", name)
		}
	}
}

func TestAReadIsExcusedOnlyWhileItWaitsForTheWaitingCommit(t *testing.T) {
	at := func(seconds int) ports.Instant { return ports.Instant(time.Duration(seconds) * time.Second) }
	reader, other := &sim.Task{}, &sim.Task{}
	l := latePrimaries{waits: map[ports.Timestamp]primaryWait{7: {from: at(1), to: at(15)}}}
	check := func(task *sim.Task, owner ports.Timestamp, seconds ...int) {
		for _, s := range seconds {
			l.submitted(&sim.Attempt{Request: &ports.CheckTxnStatusRequest{LockTS: owner}, Sent: at(s)}, task)
		}
	}
	check(other, 8, 2, 14)
	check(reader, 7, 10, 12, 19)
	require.Zero(t, l.excused(other, at(1)), "it waits for another transaction")
	require.Equal(t, 5*time.Second, l.excused(reader, at(1)))
	require.Equal(t, 3*time.Second, l.excused(reader, at(11)), "the first check belongs to an earlier read")
}
