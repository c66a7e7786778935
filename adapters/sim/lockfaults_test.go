package sim

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim/mvcc"
	"github.com/tikvx/tikvx/ports"
)

// contention is a workload that sends many lock requests for a few keys and ignores the responses.
type contention struct {
	*harness
	start ports.Timestamp
	// txns holds the start_ts of the transactions that have requested locks.
	txns []ports.Timestamp
	sent map[uint32]ports.Instant
	// releaseOnly restricts the workload to PessimisticRollback, so that no transaction is rolled back.
	releaseOnly bool
}

var hotKeys = []string{"a", "k", "x"}

func (c *contention) choose(n int) int { return c.w.choose(SiteWorkload, n) }

// submit sends a request to the leader of a key's region, or to its first peer if it has no leader.
func (c *contention) submit(key string, req ports.Request) {
	r := c.w.regions.Ordered[c.w.regions.At(c.w.encodeBound([]byte(key)))]
	to, hdr := c.address(r, r.Peers[0].Store)
	if _, led := r.Leading(); led {
		to, hdr = c.address(r, 0)
	}
	tok := c.tok()
	c.sent[tok.Gen] = c.w.Now()
	c.c.Submit(to, &hdr, req, c.w.Now().Add(time.Duration(1+c.choose(20))*100*time.Millisecond), tok, c)
}

// step usually sends one lock request. Otherwise it releases all locks of one transaction.
func (c *contention) step() {
	key := hotKeys[c.choose(len(hotKeys))]
	if len(c.txns) == 0 || c.choose(5) < 3 {
		if len(c.txns) == 0 || c.choose(2) == 0 {
			c.start += ports.ComposeTimestamp(1, 0)
			c.txns = append(c.txns, c.start)
		}
		q := lockOf(c.txns[c.choose(len(c.txns))], key)
		q.ForUpdateTS = c.start
		switch c.choose(4) {
		case 1, 2:
			q.ForceLock = true
		case 3:
			q.Mutations[0].Kind = ports.KindSharedPessimisticLock
		}
		c.submit(key, q)
		return
	}
	i := c.choose(len(c.txns))
	start := c.txns[i]
	c.txns = append(c.txns[:i:i], c.txns[i+1:]...)
	for _, key := range hotKeys {
		keys := [][]byte{[]byte(key)}
		if c.choose(2) == 0 && !c.releaseOnly {
			c.submit(key, &ports.BatchRollbackRequest{Keys: keys, StartTS: start})
		} else {
			c.submit(key, &ports.PessimisticRollbackRequest{Keys: keys, StartTS: start, ForUpdateTS: ports.MaxTimestamp})
		}
	}
}

// runContention runs the workload under faults, then heals and drains the cluster. It returns the number of responses
// of each kind.
func runContention(t *testing.T, seed uint64) (*contention, map[string]int) {
	config := Config{Chooser: NewSwarm(seed, AllFaults), Faults: AllFaults, Splits: [][]byte{[]byte("m")}}
	s := newHarness(t, config).allowViolations() // shared locks are their own primaries here
	c := &contention{harness: s, sent: map[uint32]ports.Instant{}}
	for range 400 {
		c.step()
		c.runFor(time.Duration(c.choose(30)) * time.Millisecond)
	}
	c.w.Heal()
	c.drain()
	results := map[string]int{}
	for gen := range c.sent {
		require.Len(t, s.events[gen], 1, "seed %d: every request has one answer", seed)
		ev := &s.events[gen][0]
		reply, ok := ev.Reply.(*ports.PessimisticLockReply)
		switch {
		case !ok || reply.Region() != nil:
		case len(reply.Errors) > 0:
			results[fmt.Sprint("error ", reply.Errors[0].Kind)]++
		case len(reply.Results) > 0:
			results[fmt.Sprint("forced ", reply.Results[0].Kind)]++
		default:
			results["locked"]++
		}
	}
	return c, results
}

// Under any faults, every waiting request gets exactly one result, and no waiters remain at the end. The run is
// deterministic.
func TestEveryWaitEndsUnderFaults(t *testing.T) {
	seen := map[string]int{}
	var counts Counts
	for seed := range uint64(40) {
		c, results := runContention(t, seed)
		hash := c.w.Hash()
		c.requireNoWaits()
		happened := c.w.Counts()
		counts.Add(&happened)
		for what, n := range results {
			seen[what] += n
		}
		if seed < 4 {
			again, _ := runContention(t, seed)
			require.Equal(t, hash, again.w.Hash(), "seed %d", seed)
		}
	}
	for _, what := range []string{
		"locked", fmt.Sprint("error ", ports.KeyWriteConflict), fmt.Sprint("error ", ports.KeyLocked),
		fmt.Sprint("error ", ports.KeyDeadlock), fmt.Sprint("forced ", ports.LockResultNormal),
	} {
		require.NotZero(t, seen[what], "%s never happened: %v", what, seen)
	}
	require.NotZero(t, counts[FaultLostLock])
}

// freeKeyChecker measures how long keys stay unlocked while requests wait for them.
type freeKeyChecker struct {
	*contention
	freeSince map[string]ports.Instant
	// woken counts the releases of keys that had waiters.
	woken int
}

// overdueKey returns a key that still has waiters although it has been unlocked for longer than the wake-up delay, or
// "".
func (f *freeKeyChecker) overdueKey() string {
	for _, key := range hotKeys {
		if f.w.Lock([]byte(key)) != nil {
			delete(f.freeSince, key)
			continue
		}
		leader, _ := f.w.regions.Ordered[f.w.regions.At(f.w.encodeBound([]byte(key)))].Leading()
		waiting := len(f.w.server.Waits.At(f.w.store(leader.Store)).Queues.At([]byte(key))) > 0
		if f.freeSince[key] == 0 {
			f.freeSince[key] = f.w.Now()
			if waiting {
				f.woken++
			}
		}
		if waiting && f.w.Now().Sub(f.freeSince[key]) > mvcc.WakeDelay+time.Millisecond {
			return key
		}
	}
	return ""
}

// With only message faults, no request keeps waiting for an unlocked key. Waiters that the release does not wake at
// once are woken after the wake-up delay.
func TestNoRequestWaitsForUnlockedKey(t *testing.T) {
	messages := FaultsOf(FaultRequestLost, FaultReplyLost, FaultDuplicate, FaultLateDuplicate, FaultSlow, FaultReset,
		FaultDial, FaultBusy)
	woken := 0
	for seed := range uint64(30) {
		s := newHarness(t, Config{Chooser: NewSwarm(seed, messages), Faults: messages, Splits: [][]byte{[]byte("m")}})
		c := &contention{harness: s, sent: map[uint32]ports.Instant{}, releaseOnly: true}
		f := &freeKeyChecker{contention: c, freeSince: map[string]ports.Instant{}}
		for range 300 {
			c.step()
			late := ""
			s.w.Run(s.w.Now().Add(time.Duration(c.choose(30))*time.Millisecond), func() bool {
				late = f.overdueKey()
				return late != ""
			})
			require.Empty(t, late, "seed %d at %s", seed, time.Duration(s.w.Now()))
		}
		woken += f.woken
	}
	require.NotZero(t, woken)
}
