package scenarios_test

import (
	"cmp"
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/adapters/sim/mvcc"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/ports"
)

// writeBeside runs concurrent writers while change is called for each round. Each round has keys of its own, which
// begin with the prefix that change gets. It returns the number of failed writes.
func writeBeside(
	c *cluster, write func(ctx context.Context, key []byte, turn int) error, change func(prefix string, round int),
) (failed int) {
	var writers []*sim.Task
	prefix, stop := "", false
	for writer := range sized(64, 16) {
		writers = append(writers, c.start(func(ctx context.Context) {
			for turn := writer; !stop; turn++ {
				if write(ctx, fmt.Appendf(nil, "%s/%02d", prefix, writer), turn) != nil {
					failed++
				}
			}
		}))
	}
	for round := range sized(50, 6) {
		prefix = fmt.Sprintf("%02d", round)
		c.w.Run(c.w.Now().Add(5*time.Millisecond), nil)
		change(prefix, round)
		c.w.Run(c.w.Now().Add(time.Millisecond), nil)
	}
	stop = true
	c.await(writers...)
	return failed
}

// putOrDelete returns a write that is a put, a delete or one of their batches, in turn.
func putOrDelete(raw *tikvx.Raw) func(context.Context, []byte, int) error {
	return func(ctx context.Context, key []byte, turn int) error {
		switch turn % 4 {
		case 0:
			return raw.Put(ctx, key, b("v"))
		case 1:
			return raw.Delete(ctx, key)
		case 2:
			return raw.BatchPut(ctx, []tikvx.KV{{Key: key, Value: b("v")}})
		}
		return raw.BatchDelete(ctx, [][]byte{key})
	}
}

// putIfAbsent returns a write that is a swap.
func putIfAbsent(raw *tikvx.Raw) func(context.Context, []byte, int) error {
	return func(ctx context.Context, key []byte, _ int) error { return errorOf(raw.PutIfAbsent(ctx, key, key)) }
}

// forEachAtomicWrite runs a test with puts and deletes, and with swaps, each on new clusters with API v1 and v2. split
// splits a region at a raw key without the client's knowledge.
func forEachAtomicWrite(
	t *testing.T, test func(c *cluster, write func(context.Context, []byte, int) error, split func(string) bool),
) {
	for _, writeOf := range []func(*tikvx.Raw) func(context.Context, []byte, int) error{putOrDelete, putIfAbsent} {
		v1 := newRawCluster(t)
		test(v1, writeOf(v1.db.Raw()), func(key string) bool { return v1.w.Split(b(key)) })
		v2 := newClusterWith(t, sim.Config{API: sim.APIV2})
		db, _ := v2.client("tenant", tikvx.WithKeyspace("DEFAULT"))
		test(v2, writeOf(db.Raw()), func(key string) bool {
			return v2.w.Split(mvcc.AppendEncoded(nil, b("r\x00\x00\x00"+key)))
		})
	}
}

func TestRawWritesSucceedBesideSplits(t *testing.T) {
	t.Parallel()
	forEachAtomicWrite(t, func(c *cluster, write func(context.Context, []byte, int) error, split func(string) bool) {
		require.Zero(t, writeBeside(c, write, func(prefix string, _ int) { require.True(t, split(prefix+"/08")) }))
	})
}

// moveLeaders transfers the leader of each region to the next store.
func (c *cluster) moveLeaders() {
	for i, r := range c.w.Regions() {
		require.True(c.t, c.w.Transfer(r.ID, c.leader(i)%3+1))
	}
}

// Half of the writers learn of the new leader from its predecessor, and the others from the region cache.
func TestWritesAfterATransferShareOneLeaderCheck(t *testing.T) {
	t.Parallel()
	forEachAtomicWrite(t, func(c *cluster, write func(context.Context, []byte, int) error, _ func(string) bool) {
		c.must(func(ctx context.Context) error { return write(ctx, b("k"), 0) })
		served := 0
		c.w.Intercept(ports.VerbRawScan, func(x *sim.Exchange) {
			require.Zero(t, x.Request.(*ports.RawScanRequest).Limit)
			x.OnReply(func(r ports.Reply) {
				if r.Region() == nil {
					served++
				}
			})
		})
		c.moveLeaders()
		var writers []*sim.Task
		for i := range 16 {
			writers = append(writers, c.start(func(ctx context.Context) {
				require.NoError(t, write(ctx, fmt.Append(nil, "k", i), i))
			}))
			if i == 7 {
				c.w.Run(c.w.Now().Add(200*time.Microsecond), nil)
			}
		}
		c.await(writers...)
		c.must(func(ctx context.Context) error { return write(ctx, b("k"), 0) })
		require.Equal(t, 1, served)
	})
}

// A get has told the region cache of the new leader, and has not been served yet.
func TestSwapChecksALeaderThatAnotherCallHasFound(t *testing.T) {
	t.Parallel()
	c := newRawCluster(t)
	raw := c.db.Raw()
	c.must(func(ctx context.Context) error { return errorOf(raw.PutIfAbsent(ctx, b("k"), nil)) })
	c.moveLeaders()
	get := c.start(func(ctx context.Context) { require.NoError(t, errorOf(raw.Get(ctx, b("k")))) })
	c.w.Run(c.w.Now().Add(200*time.Microsecond), nil)
	c.must(func(ctx context.Context) error { return errorOf(raw.PutIfAbsent(ctx, b("l"), nil)) })
	c.await(get)

	// A leader is new only for a moment.
	c.moveLeaders()
	c.must(func(ctx context.Context) error { return errorOf(raw.Get(ctx, b("k"))) })
	c.w.Run(c.w.Now().Add(2*time.Second), nil)
	c.seen = nil
	c.must(func(ctx context.Context) error { return errorOf(raw.PutIfAbsent(ctx, b("m"), nil)) })
	require.Len(t, c.seen, 1)
}

func TestLostLeaderCheckDelaysOtherWritesBriefly(t *testing.T) {
	t.Parallel()
	c := newRawCluster(t)
	put := func(ctx context.Context) error { return c.db.Raw().Put(ctx, b("k"), nil) }
	c.must(put)
	checks := 0
	c.w.Intercept(ports.VerbRawScan, func(x *sim.Exchange) {
		if checks++; checks == 1 {
			x.Hold()
		}
	})
	c.moveLeaders()
	first := c.start(func(ctx context.Context) { require.NoError(t, put(ctx)) })
	c.awaitCondition(time.Second, func() bool { return checks == 1 }, "no leader check")
	require.Less(t, c.must(put), 200*time.Millisecond)
	c.await(first)
}

// Another client's reads keep a queue of 2 s in the store, while its writes have none.
func TestPutsAfterASplitDoNotWaitForTheReadQueue(t *testing.T) {
	t.Parallel()
	cfg := sim.Config{API: sim.APIV1TTL, RawKeys: true, Reads: sim.Capacity{PerSecond: 20}}
	runSeed(t, cfg, 1, func(w *simtest.World, db *tikvx.Client) {
		reports, stop := w.Client("reports").Raw(), time.Now().Add(5*time.Second)
		for i := range 40 {
			w.Go(fmt.Sprint("reader", i), func(ctx context.Context) error {
				for time.Now().Before(stop) {
					w.NoErr(loopError(reports.Scan(ctx, tikvx.From(b("z")), tikvx.Limit(1))))
				}
				return nil
			})
		}
		for i := range 4 {
			w.Go(fmt.Sprint("writer", i), func(ctx context.Context) error {
				for ; time.Now().Before(stop); time.Sleep(25 * time.Millisecond) {
					ctx, cancel := context.WithTimeout(ctx, 500*time.Millisecond)
					w.NoErr(db.Raw().Put(ctx, fmt.Append(nil, "event", i), b("1")))
					cancel()
				}
				return nil
			})
		}
		time.Sleep(2500 * time.Millisecond)
		w.Do(func(cluster *sim.World) { require.True(w, cluster.Split(b("a"))) })
		w.WaitFor(time.Minute, time.Minute)
	})
}

// A distant or busy store takes long to serve the check, and its leader may be new for as long. Writes that have the
// time wait for it, although a write beside them has not.
func TestWritesWithTimeAwaitASlowLeaderCheck(t *testing.T) {
	t.Parallel()
	const delay = 2 * time.Second
	for _, scene := range []struct{ distant, splits bool }{{true, true}, {true, false}, {false, true}, {false, false}} {
		forEachAtomicWrite(t, func(c *cluster, write func(context.Context, []byte, int) error, split func(string) bool) {
			c.must(func(ctx context.Context) error { return write(ctx, b("k"), 0) })
			var checkedAt, writtenAt ports.Instant
			c.w.Intercept(ports.VerbNone, func(x *sim.Exchange) {
				if x.Request.Verb() == ports.VerbRawScan {
					checkedAt = cmp.Or(checkedAt, c.w.Now())
				}
			})
			for _, store := range c.w.Stores() {
				if scene.distant {
					delayReplies(c.w, store.ID, delay)
				} else {
					c.w.QueueReads(store.ID, delay)
				}
			}
			if scene.splits {
				require.True(t, split("a"))
			} else {
				c.moveLeaders()
			}
			var writers []*sim.Task
			for i := range 8 {
				writers = append(writers, c.start(func(ctx context.Context) {
					require.NoError(t, write(ctx, fmt.Append(nil, "k", i), i))
					writtenAt = cmp.Or(writtenAt, c.w.Now())
				}))
			}
			c.awaitCondition(2*delay, func() bool { return checkedAt != 0 }, "no leader check")
			c.do(func(context.Context) {
				hasty, cancel := embed.Context(c.w, 500*time.Millisecond)
				defer cancel()
				require.Equal(t, scene.distant, write(hasty, b("l"), 0) != nil)
			})
			c.await(writers...)
			roundTrips := time.Duration(1)
			if scene.distant {
				roundTrips = 2
			}
			require.GreaterOrEqual(t, writtenAt.Sub(checkedAt), roundTrips*delay, "%+v", scene)
		})
	}
}

// Only silence ends the wait for a check. While the leader rejects it, a swap's outcome would be unknown.
func TestSwapsAreNotSentWhileTheLeaderCheckIsRejected(t *testing.T) {
	t.Parallel()
	c := newRawCluster(t)
	swap := putIfAbsent(c.db.Raw())
	c.must(func(ctx context.Context) error { return swap(ctx, b("k"), 0) })
	c.moveLeaders()
	leader, established := c.leader(0), c.w.Now().Add(3*time.Second)
	c.w.Intercept(ports.VerbNone, func(x *sim.Exchange) {
		if x.To.Store == leader && c.w.Now() < established {
			x.AnswerRegionError(ports.RegionFault{Kind: ports.FaultStaleCommand})
		}
	})
	var writers []*sim.Task
	for i := range 64 {
		writers = append(writers, c.start(func(context.Context) {
			ctx, cancel := embed.Context(c.w, 5*time.Second)
			defer cancel()
			require.NoError(t, swap(ctx, fmt.Append(nil, "k", i), 0))
		}))
	}
	c.await(writers...)
}

// The call that was to make the check ends first: its caller leaves, or another part of its batch fails.
func TestAbandonedLeaderCheckDelaysNoOtherWrite(t *testing.T) {
	t.Parallel()
	for name, abandon := range map[string]func(context.Context, *cluster) error{
		"deadline": func(_ context.Context, c *cluster) error {
			ctx, cancel := embed.Context(c.w, 5*time.Millisecond)
			defer cancel()
			return c.db.Raw().Put(ctx, b("k"), nil)
		},
		"failed batch": func(ctx context.Context, c *cluster) error {
			c.w.Intercept(ports.VerbRawBatchDelete, func(x *sim.Exchange) {
				if string(x.Request.(*ports.RawBatchDeleteRequest).Keys[0]) == "z" {
					x.Hold()
					c.w.After(c.w.Now().Add(5*time.Millisecond), func() {
						x.Answer(&ports.RawWriteReply{Of: ports.VerbRawBatchDelete, Text: "disk error"})
					})
				}
			})
			return c.db.Raw().BatchDelete(ctx, keyList("k", "z"))
		},
	} {
		c := newRawCluster(t, "m")
		put := func(ctx context.Context) error { return c.db.Raw().Put(ctx, b("l"), nil) }
		c.must(put)
		c.moveLeaders()
		checks := 0
		c.w.Intercept(ports.VerbRawScan, func(x *sim.Exchange) {
			if string(x.Request.(*ports.RawScanRequest).Range.Start) == "k" {
				checks++
				x.AnswerRegionError(ports.RegionFault{Kind: ports.FaultStaleCommand})
			}
		})
		first := c.start(func(ctx context.Context) { require.Error(t, abandon(ctx, c), name) })
		c.awaitCondition(time.Second, func() bool { return checks > 0 }, "no leader check")
		require.Less(t, c.must(put), 20*time.Millisecond, name)
		c.await(first)
	}
}

// The first writer checks the region that it knows, and finds that a split has moved its key to another one.
func TestLeaderCheckThatMovesToAnotherRegionDelaysNoOtherWrite(t *testing.T) {
	t.Parallel()
	for _, write := range []func(context.Context, *tikvx.Raw, string) error{
		func(ctx context.Context, raw *tikvx.Raw, key string) error { return raw.Put(ctx, b(key), nil) },
		func(ctx context.Context, raw *tikvx.Raw, key string) error { return raw.BatchDelete(ctx, keyList(key)) },
	} {
		for _, keys := range [][2]string{{"a", "z"}, {"z", "a"}} {
			c := newRawCluster(t)
			raw := c.db.Raw()
			c.must(func(ctx context.Context) error { return write(ctx, raw, "a") })
			c.moveLeaders()
			checks := 0
			c.w.Intercept(ports.VerbRawScan, func(x *sim.Exchange) {
				if checks++; checks == 1 {
					x.Delay(5 * time.Millisecond)
				}
			})
			first := c.start(func(ctx context.Context) { require.NoError(t, write(ctx, raw, keys[0])) })
			c.awaitCondition(time.Second, func() bool { return checks > 0 }, "no leader check")
			require.True(t, c.w.Split(b("m")))
			require.Less(t, c.must(func(ctx context.Context) error { return write(ctx, raw, keys[1]) }), 20*time.Millisecond)
			c.await(first)
		}
	}
}

// The client is told of a leader that is busy, and that loses its leadership at once. The rejected check and the
// rejected write together make the client ask another peer, without the backoff of about a second.
func TestBusyLeaderCheckCountsAgainstTheLeader(t *testing.T) {
	t.Parallel()
	c := newRawCluster(t)
	put := func(ctx context.Context) error { return c.db.Raw().Put(ctx, b("k"), nil) }
	c.must(put)
	c.moveLeaders()
	busy, rejected := c.leader(0), 0
	c.w.Intercept(ports.VerbNone, func(x *sim.Exchange) {
		if x.To.Store != busy {
			return
		}
		if rejected++; rejected == 1 {
			c.moveLeaders()
		}
		x.AnswerRegionError(ports.RegionFault{Kind: ports.FaultServerIsBusy})
	})
	require.Less(t, c.must(put), 200*time.Millisecond)
	require.Equal(t, 2, rejected)
}

// A follower takes a stale snapshot, or fails to, before it checks its leadership.
func TestWriteLeavesAFollowerThatDoesNotSayNotLeader(t *testing.T) {
	t.Parallel()
	c := newRawCluster(t)
	put := func(ctx context.Context) error { return c.db.Raw().Put(ctx, b("k"), nil) }
	c.must(put)
	old, rejected := c.leader(0), 0
	c.moveLeaders()
	c.w.Intercept(ports.VerbRawPut, func(x *sim.Exchange) {
		if x.To.Store == old {
			rejected++
			x.AnswerRegionError(ports.RegionFault{Kind: ports.FaultRegionNotInitialized})
		}
	})
	c.must(put)
	require.Equal(t, 1, rejected)
}

// A swap, or a write with API v2, fails if it reaches a leader that is stepping down.
func TestRawWritesSucceedBesideTransfers(t *testing.T) {
	t.Parallel()
	c := newRawCluster(t)
	require.Zero(t, writeBeside(c, putOrDelete(c.db.Raw()), func(string, int) { c.moveLeaders() }))
}

// A swap would compare with stale data, and a store with API v2 could give a write an outdated timestamp.
func TestOnlyAtomicPutsAndDeletesOfAPIV1AskForAStaleSnapshot(t *testing.T) {
	t.Parallel()
	staleWrites := func(w *simtest.World, raw *tikvx.Raw) (names []string) {
		stale := false
		w.Intercept(ports.VerbNone, func(x *sim.Exchange) { stale = stale || x.Header.StaleRead })
		for name, write := range rawWrites() {
			stale = false
			_ = write(w.Context(), raw) // an unordered view rejects the swap
			_, _ = raw.Get(w.Context(), b("k"))
			if stale {
				names = append(names, name)
			}
		}
		return names
	}
	run(t, sim.Config{RawKeys: true}, func(w *simtest.World, db *tikvx.Client) {
		require.ElementsMatch(w, []string{"put", "delete", "batch put", "batch delete"}, staleWrites(w, db.Raw()))
		require.Empty(w, staleWrites(w, db.Raw(tikvx.Unordered())))
	})
	run(t, sim.Config{Keyspaces: testKeyspaces(), API: sim.APIV2}, func(w *simtest.World, _ *tikvx.Client) {
		require.Empty(w, staleWrites(w, w.Client("tenant", tikvx.WithKeyspace("app")).Raw()))
	})
}
