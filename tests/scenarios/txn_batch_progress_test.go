package scenarios_test

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"
	"weak"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// arrivals makes calls at a fixed interval, which do not wait for each other. It returns the longest one's duration.
func (c *batchCluster) arrivals(n int, interval time.Duration, call func(i int)) (longest time.Duration) {
	var tasks []*sim.Task
	for i := range n {
		tasks = append(tasks, c.start(func(context.Context) {
			c.sleep(time.Duration(i) * interval)
			began := c.w.Now()
			call(i)
			longest = max(longest, c.w.Now().Sub(began))
		}))
	}
	c.await(tasks...)
	return longest
}

// slowFrom returns a function that increments the hot key, and takes the given time from its nth run on.
func (c *batchCluster) slowFrom(n int, d time.Duration) batchFunc {
	runs := 0
	return countingRuns(&runs, inSequence(addOne("hot"), func(context.Context, *app.Txn) error {
		if runs >= n {
			c.sleep(d)
		}
		return nil
	}))
}

// The slow calls have a minute, and the others 400 ms. Once those have ended, the slow ones commit as Updates.
func TestSlowFunctionsOfAHotKeyFailNoOtherCall(t *testing.T) {
	t.Parallel()
	for name, slow := range map[string]struct {
		callers, fromRun int
		takes            time.Duration
	}{
		"hung in its turn":         {1, 2, 10 * time.Second},
		"many hung in their turns": {36, 2, 500 * time.Millisecond},
		"many slow ones":           {24, 1, 80 * time.Millisecond},
	} {
		c := newBatchCluster(t, app.FastCommits())
		var tasks []*sim.Task
		for range slow.callers {
			tasks = append(tasks, c.start(func(ctx context.Context) {
				c.sleep(50 * time.Millisecond)
				require.NoError(t, c.within(time.Minute, c.slowFrom(slow.fromRun, slow.takes))(ctx), name)
			}))
		}
		c.arrivals(400, time.Millisecond, func(i int) {
			require.NoError(t, c.within(400*time.Millisecond, addOne("hot"))(nil), "%s, call %d", name, i)
		})
		c.await(tasks...)
		require.Equal(t, fmt.Sprint("hot=", 400+slow.callers), c.scan(), name)
	}
}

// The locked key is in the hot key's region, or in another one. Its first call has no other key.
func TestCallsOfALockedKeyDoNotHoldUpTheirOtherKeys(t *testing.T) {
	t.Parallel()
	for _, locked := range []string{"held", "z"} {
		c := newBatchCluster(t, app.FastCommits())
		c.must(func(ctx context.Context) error { return errorOf(beginAndLock(ctx, c.db, locked)) })
		blocked := c.start(func(context.Context) {
			c.arrivals(4, 5*time.Millisecond, func(i int) {
				keys := []string{locked, "hot"}[:min(i+1, 2)]
				require.ErrorIs(t, c.within(time.Second, addOne(keys...))(nil), app.ErrConflict)
			})
		})
		longest := c.arrivals(300, 3*time.Millisecond, func(int) {
			require.NoError(t, c.within(time.Second, addOne("hot"))(nil))
		})
		c.await(blocked)
		require.Less(t, longest, 60*time.Millisecond, locked)
	}
}

func TestCallsOfOneLockedKeyWaitWithoutRunning(t *testing.T) {
	t.Parallel()
	c := newBatchCluster(t, app.FastCommits())
	holder := c.start(func(ctx context.Context) {
		tx, err := beginAndLock(ctx, c.db, "hot")
		require.NoError(t, err)
		c.sleep(5 * time.Second)
		require.NoError(t, tx.Rollback(ctx))
	})
	runs := 0
	c.arrivals(100, 10*time.Millisecond, func(int) {
		c.sleep(20 * time.Millisecond)
		require.NoError(t, c.within(time.Minute, countingRuns(&runs, addOne("hot")))(nil))
	})
	c.await(holder)
	require.Equal(t, "hot=100", c.scan())
	require.Less(t, runs, 500)
}

// Three patient calls of the hot key also read a key that takes longer than the others' deadlines.
func TestReadOfASlowRegionFailsNoOtherCallOfAHotKey(t *testing.T) {
	t.Parallel()
	c := newBatchCluster(t, app.FastCommits())
	intercept(c.w, "batcher", ports.VerbNone, func(x *sim.Exchange) {
		if keys := ports.KeysOf(x.Request); !keys.All(func(key []byte) bool { return string(key) != "z" }) {
			x.Delay(1500 * time.Millisecond)
		}
	})
	read := func(ctx context.Context, tx *app.Txn) error { return errorOf(tx.BatchGet(ctx, keyList("z"))) }
	readers := c.start(func(context.Context) {
		c.arrivals(3, 0, func(int) { require.NoError(t, c.within(time.Minute, inSequence(read, addOne("hot")))(nil)) })
	})
	c.arrivals(100, 10*time.Millisecond, func(int) {
		c.sleep(1400 * time.Millisecond)
		require.NoError(t, c.within(time.Second, addOne("hot"))(nil))
	})
	c.await(readers)
}

// The store is at 70 % of its capacity for reads, and one burst fills its queue for most of a deadline.
func TestBatchOnDistinctKeysRecoversFromABurst(t *testing.T) {
	t.Parallel()
	const rate, seconds = 70, 5
	c := newBatchClusterWith(t, sim.Config{Reads: sim.Capacity{PerSecond: 100}})
	addItem := func(cart int) error {
		return c.within(time.Second, func(ctx context.Context, tx *app.Txn) error {
			prefix := fmt.Sprint("cart/", cart, "/")
			return errors.Join(errorOf(collect(tx.Scan(ctx, app.Prefix(b(prefix))))), putPairs(tx, prefix+"item=1"))
		})(nil)
	}
	burst := c.start(func(context.Context) { c.arrivals(80, 0, func(i int) { _ = addItem(-1 - i) }) })
	c.arrivals(rate*seconds, time.Second/rate, func(i int) {
		if err := addItem(i); i >= rate*(seconds-1) {
			require.NoError(t, err)
		}
	})
	c.await(burst)
}

// Ten calls fit into a round, and a hundred callers wait.
func TestFullRoundsMakeAQueue(t *testing.T) {
	t.Parallel()
	const callers, each = 100, 5
	c := newBatchCluster(t, app.WithLimits(app.Limits{Txn: 10 << 10}))
	sent := countRequests(c.w, "batcher")
	c.keepCalling(callers, each, func(ctx context.Context, caller, n int) error {
		document := fmt.Sprint("document/", caller, "/", n, "=", strings.Repeat("v", 1000))
		return c.within(time.Second, inSequence(addOne("count"), setPairs(document)))(ctx)
	})
	require.Equal(t, fmt.Sprint("count=", callers*each), c.get("count"))
	require.Less(t, len(c.prewrites), callers*each/5)
	require.Less(t, sent.byVerb[ports.VerbGet]+sent.byVerb[ports.VerbBatchGet], 2*callers*each)
}

func TestKeysLastWriterHasTheHighestStartTS(t *testing.T) {
	t.Parallel()
	for seed := range uint64(10) {
		c := newBatchClusterWith(t, sim.Config{Chooser: sim.NewSeeded(seed, 0)})
		tokens := make([]ports.Timestamp, 6)
		c.keepCalling(len(tokens), 1, func(ctx context.Context, caller, _ int) error {
			return c.batcher.Batch(ctx, func(ctx context.Context, tx *app.Txn) error {
				tokens[caller] = tx.StartTS()
				return errors.Join(errorOf(tx.Exists(ctx, fmt.Append(nil, "banned/", caller))),
					tx.Put(b("owner"), fmt.Append(nil, uint64(tx.StartTS()))))
			})
		})
		require.Equal(t, fmt.Sprint("owner=", uint64(slices.Max(tokens))), c.scan())
		require.Less(t, len(c.prewrites), len(tokens))
	}
}

// Each round serves fewer calls than there are callers, and so passes calls on to the next one.
func TestKeptContextOfABatchHoldsNoOtherCall(t *testing.T) {
	t.Parallel()
	type request [1000]byte
	c := newBatchCluster(t)
	var kept context.Context
	var requests []weak.Pointer[request]
	c.keepCalling(20, 5, func(ctx context.Context, caller, n int) error {
		r := new(request)
		requests = append(requests, weak.Make(r))
		return c.batcher.Batch(context.WithValue(ctx, callerKey{}, r), func(ctx context.Context, tx *app.Txn) error {
			if caller == 5 && n == 0 {
				kept = ctx
			}
			return inSequence(addOne("count"), c.pause(7*time.Millisecond))(ctx, tx)
		})
	})
	c.must(func(context.Context) error { c.sleep(time.Minute); return nil })
	runtime.GC()
	runtime.GC()
	require.Len(t, slices.DeleteFunc(requests, func(r weak.Pointer[request]) bool { return r.Value() == nil }), 1)
	runtime.KeepAlive(kept)
	runtime.KeepAlive(c)
}
