package route

import (
	"fmt"
	"runtime"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// lookUpKeys sends lookups for the keys numbered from to to-1, and returns the resulting PD queries.
func lookUpKeys(b *harness, from, to int) (queries []sm.Effect) {
	for i := from; i < to; i++ {
		b.feed(ports.Event{Kind: ports.EventAsk, Ask: &ports.Ask{
			Key: fmt.Appendf(nil, "%03d", i), Waiter: ports.Waiter{Op: uint64(i)}, Deadline: ports.Instant(time.Minute)}})
		queries = append(queries, effectsOfKind(b, sm.EffectQuery)...)
	}
	return queries
}

func effectsOfKind(b *harness, kind sm.EffectKind) (list []sm.Effect) {
	for _, e := range b.out.List {
		if e.Kind == kind {
			list = append(list, e)
		}
	}
	return list
}

// singleKeyRegion returns a region that contains only key.
func singleKeyRegion(key []byte) ports.Region {
	return ports.Region{
		ID: 2, Epoch: ports.Epoch{Version: 1},
		Range: ports.KeyRange{Start: key, End: append(key[:len(key):len(key)], 0)},
		Peers: []ports.Peer{{ID: 1, Store: 1}},
	}
}

// With 100 concurrent lookups, at most maxQueries PD queries are in flight, and every lookup is answered.
func TestRegionTableQueryLimit(t *testing.T) {
	b := newHarness(&RegionTable{})
	queries := lookUpKeys(b, 0, 100)
	require.Len(t, queries, maxQueries)
	told := map[uint64]bool{}
	for len(queries) > 0 {
		q := queries[0]
		b.feed(ports.Event{Kind: ports.EventPlaced, Tok: q.Tok, Regions: []ports.Region{singleKeyRegion(q.Query.Key)}})
		for _, e := range effectsOfKind(b, sm.EffectTell) {
			told[e.Waiter.Op] = true
		}
		queries = append(queries[1:], effectsOfKind(b, sm.EffectQuery)...)
		require.LessOrEqual(t, len(queries), maxQueries)
	}
	require.Len(t, told, 100)
}

// While PD fails, at most maxLoads loads exist, and every lookup is answered by its deadline.
func TestRegionTableLoadLimit(t *testing.T) {
	b := newHarness(&RegionTable{})
	table := b.m.(*RegionTable)
	queries := lookUpKeys(b, 0, 100)
	for len(queries) > 0 {
		b.feed(ports.Event{Kind: ports.EventRefused, Tok: queries[0].Tok, Cause: ports.Cause{Kind: ports.CauseConnection}})
		queries = append(queries[1:], effectsOfKind(b, sm.EffectQuery)...)
		require.LessOrEqual(t, len(table.loads), maxLoads)
	}
	require.Len(t, table.loads, maxLoads)
	require.Contains(t, table.String(), "loading: 0 regions, 64 loads, 100 waiters")
	b.now = ports.Instant(time.Minute)
	b.feed(ports.Event{Kind: ports.EventTimer, Tok: ports.Tok{Gen: table.lookups.timer.gen}})
	require.Len(t, effectsOfKind(b, sm.EffectTell), 100)
	require.Empty(t, table.loads, "no lookup needs the loads")
}

// Jitter spreads the entries' expiry times, so that a client does not reload all its regions in the same second.
func TestRegionTableTTL(t *testing.T) {
	b := newHarness(&RegionTable{})
	table := b.m.(*RegionTable)
	ends := map[ports.Instant]bool{}
	for i := range 1000 {
		r := singleKeyRegion(fmt.Appendf(nil, "%03d", i))
		require.True(t, table.insert(&b.env, b.now, &r, 0))
		e := table.View().Find(r.Range.Start, b.now)
		ttl := e.Expiry.Sub(b.now)
		require.GreaterOrEqual(t, ttl, 600*time.Second)
		require.Less(t, ttl, 660*time.Second)
		ends[e.Expiry] = true
		require.NotNil(t, table.View().Find(r.Range.Start, e.Expiry-1))
		require.Nil(t, table.View().Find(r.Range.Start, e.Expiry))
	}
	require.Greater(t, len(ends), 900)
	b.env.Knobs.RegionTTLJitter = 0
	require.Equal(t, b.now.Add(600*time.Second), table.expiry(&b.env, b.now))
}

// One sweep visits only part of a large cache, and a few sweeps visit all of it.
func TestRegionTableSweep(t *testing.T) {
	const n = 40 * chunkSize
	b := filledRegionCache(n)
	table := b.m.(*RegionTable)
	b.env.Knobs.RegionTTLJitter = 0
	sweep := func(marks []uint64) {
		b.feed(ports.Event{Kind: ports.EventSweep, Marks: marks})
	}
	used := make([]uint64, n/64)
	for i := range used {
		used[i] = ^uint64(0)
	}
	b.now = b.now.Add(9 * time.Minute)
	sweep(used)
	sweep(nil)
	for i := range n {
		e := table.View().Find(rowBound(i), b.now)
		require.GreaterOrEqual(t, e.Expiry, b.now.Add(10*time.Minute), "entry %d was used", i)
	}
	b.now = b.now.Add(11 * time.Minute)
	sweep(nil)
	require.NotZero(t, table.Len(), "not all at once")
	sweep(nil)
	require.Zero(t, table.Len())
	sweep(nil)
}

// A new view is built only after a change, and earlier views do not see the change.
func TestRegionTableView(t *testing.T) {
	b := newHarness(&RegionTable{})
	table := b.m.(*RegionTable)
	require.True(t, table.Changed(), "no view has been taken yet")
	view := table.View()
	require.False(t, table.Changed())
	require.Same(t, view, table.View())
	require.Nil(t, view.Find([]byte("k"), b.now))
	require.Nil(t, view.FindByEnd(nil, b.now))
	require.False(t, table.Done())
	require.Zero(t, table.Len())
	require.Contains(t, table.String(), "idle")
	r := singleKeyRegion([]byte("k"))
	table.insert(&b.env, b.now, &r, 0)
	require.True(t, table.Changed())
	require.Nil(t, view.Find([]byte("k"), b.now))
	require.NotNil(t, table.View().Find([]byte("k"), b.now))
	require.Equal(t, 1, table.Len())
}

// regionCacheSetups has a function for each state that brings a region cache into that state.
var regionCacheSetups = map[string]func(b *harness){
	"idle":    func(b *harness) { lookUpKeys(b, 0, 0) },
	"loading": func(b *harness) { lookUpKeys(b, 0, 2) },
	"pausing": func(b *harness) {
		q := lookUpKeys(b, 0, 2)
		b.feed(ports.Event{Kind: ports.EventRefused, Tok: q[1].Tok})
	},
	"full": func(b *harness) {
		for i := range 3 {
			r := singleKeyRegion(fmt.Appendf(nil, "%03d", i))
			b.m.(*RegionTable).insert(&b.env, b.now, &r, 0)
		}
		lookUpKeys(b, 10, 100)
	},
}

// TestRegionTableTransitions feeds every event to a region cache in every state. Afterwards each lookup must be covered
// by the deadline timer, and each load must be waiting for a pending query or timer.
func TestRegionTableTransitions(t *testing.T) {
	for state, bring := range regionCacheSetups {
		for i := range everyEvent(ports.Tok{}) {
			b := newHarness(&RegionTable{})
			table := b.m.(*RegionTable)
			bring(b)
			tok := ports.Tok{Gen: 99}
			if n := len(table.loads); n > 0 {
				tok.Gen = table.loads[n-1].gen
			}
			ev := everyEvent(tok)[i]
			b.feed(ev)
			name := state + ": " + describe(&ev)
			for j := range table.loads {
				require.Contains(t, b.pending, table.loads[j].gen, name)
			}
			checkLookups(t, b, table, name)
			if table.lookups.len() > 0 {
				require.Contains(t, b.pending, table.lookups.timer.gen, name)
				require.NotEmpty(t, table.loads, "%s: no load is in flight", name)
			}
		}
	}
}

// checkLookups checks that each pending lookup is covered by a load or queued, and that the timer fires by its
// deadline.
func checkLookups(t require.TestingT, b *harness, table *RegionTable, name string) {
	indexed := 0
	for _, x := range []*lookupIndex{&table.lookups.byKey, &table.lookups.byEnd} {
		var last *lookup
		for _, run := range x.runs {
			require.NotEmpty(t, run, name)
			require.LessOrEqual(t, len(run), runLength, name)
			for _, q := range run {
				require.Same(t, q, table.lookups.heap[q.heapIndex], name)
				require.LessOrEqual(t, table.lookups.timer.at, q.Deadline, name)
				require.True(t, last == nil || compareKeys(q.Kind, last.Key, q.Key) <= 0, "%s: out of order", name)
				if !table.isCovered(q) {
					require.Contains(t, table.lookups.queue, q, "%s: no load covers %q, and it is not queued", name, q.Key)
				}
				last = q
				indexed++
			}
		}
	}
	require.Equal(t, table.lookups.len(), indexed, name)
	if indexed > 0 {
		require.NotZero(t, table.lookups.timer.gen, name)
	}
}

func TestRegionTableClonesAreIndependent(t *testing.T) {
	b := newHarness(&RegionTable{})
	a := b.m.(*RegionTable)
	insert := func(t *RegionTable, text string) {
		r := mustParseRegion(text)
		t.insert(&b.env, b.now, &r, r.Leader)
	}
	insert(a, "2:1.1 [a,m) 21@1*")
	insert(a, "3:1.1 [m,z) 31@1*")
	var c RegionTable
	a.CloneInto(&c)
	view := a.View()
	insert(a, "2:2.1 [a,f) 21@1*")
	insert(&c, "3:5.1 [m,p) 31@1*")
	for _, look := range []struct {
		name string
		view sm.RegionView
		key  string
		want uint64
	}{
		{"original", a.View(), "b", 2}, {"original", a.View(), "n", 1}, {"original", a.View(), "g", 0},
		{"clone", c.View(), "b", 1}, {"clone", c.View(), "n", 5}, {"clone", c.View(), "q", 0},
		{"older view", view, "b", 1}, {"older view", view, "n", 1},
	} {
		got := uint64(0)
		if r := look.view.Find([]byte(look.key), b.now); r != nil {
			got = r.Epoch.Version
		}
		require.Equal(t, look.want, got, "%s at %s", look.name, look.key)
	}
}

// A cached region costs at most 300 bytes, keys included.
func TestRegionTableMemory(t *testing.T) {
	const n = 100_000
	heap := func() uint64 {
		runtime.GC()
		runtime.GC()
		var m runtime.MemStats
		runtime.ReadMemStats(&m)
		return m.HeapAlloc
	}
	before := heap()
	b := filledRegionCache(n)
	perRegion := float64(heap()-before) / n
	require.Equal(t, n, b.m.(*RegionTable).Len())
	t.Logf("%.0f bytes a region", perRegion)
	require.Less(t, perRegion, 300.0)
}
