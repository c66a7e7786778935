package drive

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/core/raw"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/core/tables"
	"github.com/tikvx/tikvx/ports"
)

// get reads a raw key, using the real request routing and the real region and store caches.
func get(t *testing.T, d *Driver, pool *Pool[raw.Point], ctx context.Context) {
	t.Helper()
	op := pool.Op()
	defer op.Release()
	op.Machine.InitGet([]byte("k"), raw.Options{}, d.Deadline(ctx, time.Minute))
	require.NoError(t, op.Run(ctx))
	require.False(t, op.Machine.Failure().Failed())
	v, ok := op.Machine.Value()
	require.True(t, ok)
	require.Equal(t, "v", string(v))
}

func rawPool(d *Driver) *Pool[raw.Point] { return NewPool[raw.Point](d, key.Codec{Mode: key.Raw}) }

func TestCachesLoadOnceAndFollowFacts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, f := startDriver(nil)
		f.submit = request.reply
		pool := rawPool(d)
		for range 3 {
			get(t, d, pool, context.Background())
		}
		require.Equal(t, 2, f.get(&f.queries), "the region and its store, once")
		require.NotNil(t, d.views.Load().Stores.Store(1))

		// Facts that the network reports on its own reach the tables.
		f.sink.Post(ports.Event{Kind: ports.EventLearn, Fact: &ports.Fact{Kind: ports.FactStoreFailed, Store: 1}})
		synctest.Wait()
		require.Equal(t, 1, f.get(&f.probes))
		require.Equal(t, 3, f.get(&f.queries), "the failed store may have moved")
		f.sink.Post(ports.Event{Kind: ports.EventLearn, Now: d.Now(), Fact: &ports.Fact{
			Kind: ports.FactRegionGone, Region: ports.RegionVersion{ID: 2, Epoch: ports.Epoch{ConfVer: 1, Version: 1}},
		}})
		f.sink.Post(ports.Event{Kind: ports.EventLearn})
		f.sink.Post(ports.Event{Kind: ports.EventLearn, Fact: &ports.Fact{Kind: ports.FactKind(ports.FactKinds)}})
		synctest.Wait()
		require.Equal(t, 4, f.get(&f.queries), "the region has changed")
		get(t, d, pool, context.Background())
		require.Equal(t, 4, f.get(&f.queries))
		closeDriver(t, d)
	})
}

// A state machine may reuse the memory of a lookup as soon as its effects have been performed.
func TestLookupsAreCopied(t *testing.T) {
	f := &fakePorts{Timers: &clock{time.Now()}}
	d := build(Config{Network: f, Oracle: f, Placement: f, Timers: f}, tables.New())
	ask := ports.Ask{Kind: ports.AskRegion, Key: []byte("k"), Until: []byte("u")}
	for _, until := range [][]byte{[]byte("u"), {}, nil} {
		ask.Until = until
		d.postLookup(&ask, ports.Waiter{Op: 7, Tok: ports.Tok{Gen: 8}}, 9)
	}
	ask.Key[0] = 'x'
	kept := d.tables.list[0].op.events
	require.Len(t, kept, 3)
	want := ports.Ask{Kind: ports.AskRegion, Key: []byte("k"), Waiter: ports.Waiter{Op: 7, Tok: ports.Tok{Gen: 8}}}
	for i, until := range [][]byte{[]byte("u"), {}, nil} {
		want.Until = until
		require.Equal(t, want, *kept[i].Ask)
	}
}

// A fact about a peer and its store reaches both the region cache and the store cache.
func TestFactsReachAllTablesThatLearnThem(t *testing.T) {
	f := &fakePorts{Timers: &clock{time.Now()}}
	d := build(Config{Network: f, Oracle: f, Placement: f, Timers: f}, tables.New())
	for _, kind := range []ports.FactKind{ports.FactStoreAlive, ports.FactSilent} {
		fact := ports.Fact{Kind: kind, Peer: ports.Peer{ID: 3, Store: 1}, Store: 1}
		d.postFact(&sm.Env{}, &fact, 9)
		for _, table := range d.tables.list[:2] {
			events := table.op.events
			require.NotEmpty(t, events, "%s learns fact %d", table, kind)
			require.Equal(t, fact, *events[len(events)-1].Fact, "%s", table)
		}
	}
}

// Concurrent cache misses for the same region cause one PD query.
func TestRegionLoadsAreShared(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, f := startDriver(func(cfg *Config) { cfg.Placement = &slowPlacement{cfg.Placement.(*fakePorts)} })
		f.submit = request.reply
		var done sync.WaitGroup
		for range 20 {
			done.Go(func() { get(t, d, rawPool(d), context.Background()) })
		}
		done.Wait()
		require.Equal(t, 2, f.get(&f.queries))
		closeDriver(t, d)
	})
}

type slowPlacement struct{ *fakePorts }

func (p *slowPlacement) Ask(q *ports.Query, at ports.Instant, tok ports.Tok, sink ports.Sink) {
	kept := *q
	time.AfterFunc(time.Second, func() { p.fakePorts.Ask(&kept, at, tok, sink) })
}

// A cached region stays while it is used. An unused region is evicted after its TTL, and loaded again on the next
// access.
func TestUnusedRegionIsEvicted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, f := startDriver(nil)
		f.submit = request.reply
		pool := rawPool(d)
		get(t, d, pool, context.Background())
		loads := f.get(&f.loads)
		ttl := d.cfg.Knobs.RegionTTL + d.cfg.Knobs.RegionTTLJitter
		for range 10 {
			advanceTime(ttl / 2)
			get(t, d, pool, context.Background())
		}
		require.Equal(t, loads, f.get(&f.loads), "access extends the TTL")
		require.Equal(t, Usage{Regions: 1}, d.Usage())
		advanceTime(ttl + 2*time.Second)
		synctest.Wait()
		require.Equal(t, Usage{}, d.Usage(), "unused entries are removed")
		get(t, d, pool, context.Background())
		require.Equal(t, loads+1, f.get(&f.loads))
		closeDriver(t, d)
	})
}

// The low-resolution timestamp is refreshed periodically. A reported timestamp replaces it only if the reported
// timestamp is newer and the last update is not recent.
func TestLowResolutionTimestampAdvances(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, f := startDriver(nil)
		synctest.Wait()
		first := d.Clock()
		require.Equal(t, ports.ComposeTimestamp(1, 0), first.TS)
		learn := func(ts ports.Timestamp) {
			f.sink.Post(ports.Event{Fact: &ports.Fact{Kind: ports.FactTimestamp, CommitTS: ts}})
			synctest.Wait()
		}
		learn(ports.ComposeTimestamp(1, 1))
		require.Equal(t, first, d.Clock(), "the last update is too recent")
		advanceTime(d.cfg.Knobs.ClockInterval / 2)
		learn(first.TS)
		require.Equal(t, first, d.Clock(), "the timestamp is not newer")
		learn(ports.ComposeTimestamp(1, 2))
		require.Equal(t, ports.ComposeTimestamp(1, 2), d.Clock().TS)
		require.Equal(t, ports.ComposeTimestamp(1, 2), d.Reached())
		advanceTime(2 * d.cfg.Knobs.ClockInterval)
		require.LessOrEqual(t, d.Now().Sub(d.Clock().At), d.cfg.Knobs.ClockInterval)
		closeDriver(t, d)
	})
}

func TestAccessBitsAreCollectedOnce(t *testing.T) {
	var m accessBits
	require.Nil(t, m.collect())
	for _, slot := range []uint32{0, 63, 64, pageSlots - 1, pageSlots, 3*pageSlots + 70, 0} {
		m.set(slot)
	}
	bits := m.collect()
	set := ""
	for i, word := range bits {
		if word != 0 {
			set += fmt.Sprintf("%d:%x ", i, word)
		}
	}
	require.Equal(t, "0:8000000000000001 1:1 511:8000000000000000 512:1 1537:40 ", set)
	require.Nil(t, m.collect(), "collecting clears")
}

// No access bit is lost while other goroutines add pages. Run with -race.
func TestAccessBitsSurviveGrowth(t *testing.T) {
	var m accessBits
	var done sync.WaitGroup
	for g := range uint32(4) {
		done.Go(func() {
			for i := range uint32(64) {
				m.set(i*pageSlots/4 + g)
			}
		})
	}
	done.Wait()
	bits := m.collect()
	for g := range uint32(4) {
		for i := range uint32(64) {
			slot := i*pageSlots/4 + g
			require.NotZero(t, bits[slot/64]&(1<<(slot%64)), "slot %d", slot)
		}
	}
}

func TestDeadlineFollowsContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, _ := startDriver(nil)
		now := d.Now()
		require.Equal(t, now.Add(time.Minute), d.Deadline(context.Background(), time.Minute))
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		require.Equal(t, now.Add(time.Second), d.Deadline(ctx, time.Minute))
		past, cancel := context.WithDeadline(context.Background(), time.Now().Add(-time.Hour))
		defer cancel()
		require.EqualValues(t, 1, d.Deadline(past, time.Minute), "a deadline in the past is not 0")
		closeDriver(t, d)
	})
}

func TestSleepEndsAtTimerOrDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, _ := startDriver(nil)
		began := time.Now()
		require.NoError(t, d.Sleep(context.Background(), time.Second))
		require.Equal(t, time.Second, time.Since(began))
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		require.Equal(t, context.DeadlineExceeded, d.Sleep(ctx, time.Minute))
		require.Equal(t, 2*time.Second, time.Since(began))
		closeDriver(t, d)
	})
}
