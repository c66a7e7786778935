package scenarios_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/ports"
)

// regionKey returns a transactional key in the encoding of region boundaries.
func regionKey(k string) []byte { return key.AppendMemcomparable(nil, []byte(k)) }

// After a split, the regions in the store's EpochNotMatch error are enough to continue without PD.
func TestReadsFollowASplitWithoutPD(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	c.put("a=1", "m=2", "z=3")
	c.w.SilencePD(ports.Forever)
	ts := ports.MaxTimestamp
	require.Equal(t, "a=1 m=2", c.getAt(ts, "a", "m"))
	require.True(t, c.w.Split(regionKey("m")))
	require.Equal(t, "a=1 m=2 z=3", c.getAt(ts, "a", "m", "z"))
	require.True(t, c.w.Split(regionKey("t")))
	require.Equal(t, "z=3 a=1", c.getAt(ts, "z", "a"))
}

// The region splits after it was cached, so BatchGet must regroup its keys.
func TestBatchGetRegroupsKeysAfterASplit(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	all, pairs := letters()
	c.put(pairs...)
	require.True(t, c.w.Split(regionKey("h")))
	require.True(t, c.w.Split(regionKey("q")))
	ts := c.now()
	var found app.Pairs
	c.must(func(ctx context.Context) (err error) {
		found, err = c.db.SnapshotAt(ts).BatchGet(ctx, keyList(all...))
		return err
	})
	require.Equal(t, strings.Join(pairs, " "), formatPairs(found))
	faults := slices.ContainsFunc(c.seen, func(a ports.Attempt) bool {
		return a.Verb == ports.VerbBatchGet && a.Fault == ports.FaultEpochNotMatch
	})
	require.True(t, faults, "the old region was asked first")
}

func TestRequestToABusyStoreIsRetried(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	c.put("a=1")
	require.NoError(t, c.w.Script("busy verb=Get times=1"))
	require.Equal(t, "a=1", c.get("a"))
	counts := c.w.Counts()
	require.EqualValues(t, 1, counts[sim.FaultBusy])
}

// The only store crashes and restarts. Calls during the outage fail at their deadline and report their attempts. Later
// calls succeed.
func TestCallsRecoverWhenTheOnlyStoreRestarts(t *testing.T) {
	t.Parallel()
	c := newClusterWith(t, sim.Config{Stores: 1})
	c.put("a=1")
	store := c.leader(0)
	c.w.Crash(store)
	db, _ := c.client("hasty", app.WithDefaultTimeout(2*time.Second))
	var err error
	took := c.do(func(context.Context) {
		_, err = db.SnapshotAt(ports.MaxTimestamp).Get(context.Background(), []byte("a"))
	})
	require.ErrorIs(t, err, app.ErrUnavailable)
	require.ErrorIs(t, err, context.DeadlineExceeded)
	require.Equal(t, 2*time.Second, took)
	var e *app.Error
	require.ErrorAs(t, err, &e)
	require.Positive(t, e.Attempts)
	require.Equal(t, store, e.Last[0].Store)
	c.w.Restart(store, "")
	require.Equal(t, "a=1", c.get("a"))
}

// The leader hangs with its connections open just as a prewrite arrives. The client abandons that request, and finds
// the new leader soon after the election.
func TestCommitFailsOverFromAHungLeader(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	c.put("a=1")
	require.NoError(t, c.w.Script("hang verb=Prewrite"))
	tx := c.begin(c.db, "a=2", "b=2")
	began := c.w.Now()
	_, err := c.commit(tx)
	require.NoError(t, err)
	require.Less(t, c.w.Now().Sub(began), 2*ports.SilenceLimit+500*time.Millisecond)
	require.Equal(t, "a=2 b=2", c.get("a", "b"))
}

// labelZones puts the stores into zones, in the order of their IDs.
func labelZones(w *simtest.World, zones ...string) {
	w.Do(func(s *sim.World) {
		for i, zone := range zones {
			s.SetStoreRecord(ports.StoreID(i+1), sim.StoreRecord{Labels: []ports.Label{{Key: "zone", Value: zone}}})
		}
	})
}

// requestsByStore is a hook that counts requests.
type requestsByStore map[ports.StoreID]int

func (r requestsByStore) OnRequestStart(_ context.Context, s ports.RequestStart) context.Context {
	r[s.Store]++
	return nil
}

func (requestsByStore) OnRequestEnd(context.Context, ports.RequestEnd) {}

// The old region's followers keep naming the busy leader, so only PD knows the key's new region.
func TestRegionSplitFromABusyStoreIsFoundWithAnyDeadline(t *testing.T) {
	t.Parallel()
	for _, seconds := range []time.Duration{1, 2, 3, 4, 5, 7, 10, 40} {
		run(t, sim.Config{RawKeys: true}, func(w *simtest.World, db *app.Client) {
			served := func() bool {
				ctx, cancel := context.WithTimeout(w.Context(), seconds*time.Second)
				defer cancel()
				_, err := db.Raw().Get(ctx, b("k"))
				return errors.Is(err, app.ErrNotFound)
			}
			require.True(w, served())
			w.Do(func(s *sim.World) {
				s.Split(b("m"))
				lower := s.Regions()[0]
				busy, _ := lower.Peer(lower.Leader)
				require.True(w, s.Transfer(lower.ID, busy.Store%3+1))
				// Unlike Overload, this does not move the store's leaders away.
				require.NoError(w, s.Script(fmt.Sprintf("busy store=%d times=1000000", busy.Store)))
			})
			for failed := 1; !served(); failed++ {
				require.Less(w, failed, 3, "three calls of %d s in a row have failed", seconds)
			}
		})
	}
}

func TestClosestReadsFollowAReplicaWithinItsZone(t *testing.T) {
	t.Parallel()
	for name, fail := range map[string]func(*sim.World){
		"crashed": func(s *sim.World) { s.Crash(3) },
		"busy":    func(s *sim.World) { s.Overload(3) },
		"stuck":   func(s *sim.World) { require.NoError(t, s.Script("lose-request store=3 times=1000000")) },
	} {
		run(t, sim.Config{Stores: 4}, func(w *simtest.World, _ *app.Client) {
			labelZones(w, "a", "b", "c", "c")
			sent := requestsByStore{}
			db := w.Client("reader", app.WithZone("c"), app.WithHooks(sent))
			w.NoErr(put(w.Context(), db, "key", "value"))
			read := func(seconds int) {
				clear(sent)
				for range seconds {
					snapshot, err := db.Snapshot(w.Context(), app.ReplicaRead(app.Closest))
					w.NoErr(err)
					_, err = snapshot.Get(w.Context(), b("key"))
					w.NoErr(err)
					time.Sleep(time.Second)
				}
			}
			read(10)
			w.Do(fail)
			read(10)
			w.Do(func(s *sim.World) { require.True(w, s.MovePeer(s.Regions()[0].ID, 3, 4)) })
			read(70)
			read(10)
			require.Equal(w, requestsByStore{4: 10}, sent, name)
		})
	}
}

// probeCounter is a monitor that counts probes, and PD queries for a single store.
type probeCounter struct {
	probes, queries int
}

func (*probeCounter) Submitted(*sim.Attempt) {}

func (*probeCounter) Executed(*ports.Header, ports.Request, ports.Reply) {}

func (*probeCounter) Answered(*sim.Attempt, ports.Reply) {}

func (*probeCounter) Unanswered(*sim.Attempt, ports.CauseKind) {}

func (*probeCounter) Probed(*sim.Client, ports.Endpoint, ports.CauseKind) {}

func (c *probeCounter) Probing(*sim.Client, ports.Endpoint) { c.probes++ }

func (c *probeCounter) Asked(_ *sim.Client, q *ports.Query) {
	if q.Kind == ports.QueryStore {
		c.queries++
	}
}

func TestDeadStoreIsProbedRarelyUntilACallNeedsIt(t *testing.T) {
	t.Parallel()
	for _, address := range []string{"", "elsewhere:20160"} {
		run(t, sim.Config{}, func(w *simtest.World, db *app.Client) {
			w.NoErr(put(w.Context(), db, "key", "1"))
			w.Do(func(s *sim.World) { s.Crash(1) })
			w.NoErr(put(w.Context(), db, "key", "2"))
			time.Sleep(3 * time.Minute)

			var seen probeCounter
			w.Do(func(s *sim.World) { s.Watch(&seen) })
			for range 20 { // these calls need the leader only
				w.NoErr(put(w.Context(), db, "key", "3"))
				time.Sleep(15 * time.Second)
			}
			require.InDelta(w, 5, seen.probes, 1, "probes in five minutes")
			require.LessOrEqual(w, seen.queries, 1)

			w.Do(func(s *sim.World) { s.Restart(1, address) })
			time.Sleep(time.Second)
			w.Do(func(s *sim.World) { require.True(w, s.Transfer(s.Regions()[0].ID, 1)) })
			require.True(w, db.Health().Stores[0].Unreachable)
			began := time.Now()
			w.NoErr(put(w.Context(), db, "key", "4"))
			require.Less(w, time.Since(began), 200*time.Millisecond)
		})
	}
}

func TestRemovedStoreIsEvictedFromTheStoreCache(t *testing.T) {
	t.Parallel()
	for _, record := range []sim.StoreRecord{{State: ports.StoreTombstone}, {Unknown: true}} {
		run(t, sim.Config{Stores: 4}, func(w *simtest.World, db *app.Client) {
			w.NoErr(put(w.Context(), db, "key", "1"))
			time.Sleep(2 * time.Second)
			require.Len(w, db.Health().Stores, 4)
			w.Do(func(s *sim.World) { s.Crash(4); s.SetStoreRecord(4, record) })
			time.Sleep(11 * time.Minute)
			require.Len(w, db.Health().Stores, 3, fmt.Sprint(record))
		})
	}
}

// A region splits, and the region's leader is briefly isolated. PD must learn about the region once the leader has a
// quorum again.
func TestSplitRegionIsFoundAfterAPartition(t *testing.T) {
	t.Parallel()
	runTask(t, sim.Config{Chooser: sim.Boring{}}, func(ctx context.Context, db *app.Client, task *sim.Task, w *sim.World) {
		w.Split(key.Codec{}.RegionKey(nil, []byte("m")))
		require.True(t, w.Transfer(w.Regions()[1].ID, 2))
		w.Isolate(1)
		task.Sleep(100 * time.Millisecond) // shorter than an election
		w.Rejoin(1)
		task.Sleep(time.Minute)
		s, err := db.Snapshot(ctx)
		require.NoError(t, err)
		_, err = s.Get(ctx, []byte("a"))
		require.ErrorIs(t, err, app.ErrNotFound)
	})
}

// lagPD makes region lookups fail. They always fail at PD followers, and they fail at the PD leader until the given
// instant. With [ports.CauseNone] the lookups get an empty reply instead.
func lagPD(w *sim.World, until ports.Instant, cause ports.CauseKind) {
	w.InterceptPD(func(x *sim.PDExchange) {
		q := x.Query
		if q == nil || q.Kind == ports.QueryStore || q.Kind == ports.QueryStores || q.Fresh && w.Now() >= until {
			return
		}
		x.Hold()
		w.After(w.Now().Add(time.Millisecond), func() {
			if cause == ports.CauseNone {
				x.Answer(sim.PDReply{})
			} else {
				x.Fail(cause)
			}
		})
	})
}

// A call succeeds soon after the PD leader knows the call's region, regardless of the PD followers' replies.
func TestLaggingPDFollowersDoNotBlockCalls(t *testing.T) {
	t.Parallel()
	answers := rapid.SampledFrom([]ports.CauseKind{ports.CauseNone, ports.CauseConnection, ports.CauseNotFound})
	rapid.Check(t, func(t *rapid.T) {
		w, err := sim.New(sim.Config{})
		require.NoError(t, err)
		defer w.Close()
		late := time.Duration(rapid.IntRange(0, 5000).Draw(t, "milliseconds")) * time.Millisecond
		lagPD(w, w.Now().Add(late), answers.Draw(t, "answer"))
		db, _, err := embed.Tasks(w, "c", rapid.Uint64().Draw(t, "seed"))
		require.NoError(t, err)
		task := w.Go("writer", func(*sim.Task) {
			ctx, cancel := embed.Context(w, late+4*time.Second)
			defer cancel()
			err = put(ctx, db, "k", "v")
		})
		require.True(t, w.Run(w.Now().Add(time.Minute), task.Done))
		require.NoError(t, err)
	})
}

func TestColdScanLoadsRegionsTogether(t *testing.T) {
	t.Parallel()
	var bounds []string
	for i := 1; i < 500; i++ {
		bounds = append(bounds, fmt.Sprintf("row/%03d", i))
	}
	for _, raw := range []bool{false, true} {
		for _, order := range []app.ScanOption{nil, app.Reverse()} {
			c := newClusterWith(t, sim.Config{RawKeys: raw}, bounds...)
			lookups := 0
			c.w.InterceptPD(func(x *sim.PDExchange) {
				if x.Query != nil {
					lookups++
				}
			})
			if raw {
				c.must(func(ctx context.Context) error { return loopError(c.db.Raw().Scan(ctx, order)) })
			} else {
				require.Empty(t, c.scan(order))
			}
			require.Less(t, lookups, 30, "raw: %v, order: %v", raw, order)
		}
	}
}
