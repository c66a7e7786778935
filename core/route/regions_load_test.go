package route

import (
	"bytes"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// fakePD runs a region cache against a fake PD in virtual time. PD responds to each query after 1 ms.
type fakePD struct {
	*harness
	table   *RegionTable
	regions []ports.Region
	// outdated, if not empty, are the regions of a PD follower that has lost contact with the PD leader. The follower
	// serves every query that does not demand the leader.
	outdated     []ports.Region
	unresponsive bool
	waiting      []pendingEffect
	queries      int
	results      map[uint64]ports.CauseKind
}

type pendingEffect struct {
	at ports.Instant
	sm.Effect
}

func newFakePD(regions []ports.Region) *fakePD {
	table := &RegionTable{}
	return &fakePD{harness: newHarness(table), table: table, regions: regions, results: map[uint64]ports.CauseKind{}}
}

// adjacentRegions returns n adjacent regions, which start at the keys "k0000", "k0001", and so on.
func adjacentRegions(n int) (regions []ports.Region) {
	for i := range n {
		regions = append(regions, ports.Region{
			ID: ports.RegionID(i + 1), Epoch: ports.Epoch{ConfVer: 1, Version: 1},
			Range: ports.KeyRange{Start: fmt.Appendf(nil, "k%04d", i), End: fmt.Appendf(nil, "k%04d", i+1)},
			Peers: []ports.Peer{{ID: 1, Store: 1}},
		})
	}
	return regions
}

func (p *fakePD) event(ev ports.Event) {
	p.feed(ev)
	for _, e := range p.out.List {
		switch e.Kind {
		case sm.EffectQuery:
			p.queries++
			p.waiting = append(p.waiting, pendingEffect{p.now.Add(time.Millisecond), e})
		case sm.EffectArm:
			p.waiting = append(p.waiting, pendingEffect{e.At, e})
		case sm.EffectTell:
			p.results[e.Waiter.Op] = e.Cause.Kind
		}
	}
}

func (p *fakePD) ask(op int, ask ports.Ask) {
	ask.Waiter, ask.Deadline = ports.Waiter{Op: uint64(op)}, p.now.Add(40*time.Second)
	p.event(ports.Event{Kind: ports.EventAsk, Ask: &ask})
}

// advance delivers the earliest pending timer or PD response.
func (p *fakePD) advance() {
	i := 0
	for j := range p.waiting {
		if p.waiting[j].at < p.waiting[i].at {
			i = j
		}
	}
	e := p.waiting[i]
	p.waiting = slices.Delete(p.waiting, i, i+1)
	p.now = max(p.now, e.at)
	switch {
	case e.Kind == sm.EffectArm:
		p.event(ports.Event{Kind: ports.EventTimer, Tok: e.Tok})
	case p.unresponsive:
		p.event(ports.Event{Kind: ports.EventRefused, Tok: e.Tok, Cause: ports.Cause{Kind: ports.CauseConnection}})
	default:
		p.event(ports.Event{Kind: ports.EventPlaced, Tok: e.Tok, Regions: p.find(e.Query)})
	}
}

// find answers a query as PD does: a scan that starts in a gap continues after the gap (pd: pkg/core/region_tree.go:
// scanRange).
func (p *fakePD) find(q *ports.Query) (found []ports.Region) {
	regions := p.regions
	if len(p.outdated) > 0 && !q.Fresh {
		regions = p.outdated
	}
	for _, r := range regions {
		switch q.Kind {
		case ports.QueryRegion:
			if r.Range.Contains(q.Key) {
				return []ports.Region{r}
			}
		case ports.QueryRegionByEnd:
			if containsByEnd(r.Range, q.Key) {
				return []ports.Region{r}
			}
		case ports.QueryRegions:
			if beforeEnd(q.Key, r.Range.End) && beforeEnd(r.Range.Start, q.End) && len(found) < q.Limit &&
				(q.Keys == nil || slices.ContainsFunc(q.Keys, r.Range.Contains)) {
				found = append(found, r)
			}
		case ports.QueryStore, ports.QueryStores:
		}
	}
	return found
}

// A region that PD does not know delays no lookup for other regions. The unknown region costs only a few PD queries,
// however many of its keys are looked up.
func TestUnknownRegionBlocksNoOther(t *testing.T) {
	for name, ask := range map[string]func(i int) ports.Ask{
		"one key each": func(i int) ports.Ask { return ports.Ask{Key: fmt.Appendf(nil, "k0005/%04d", i*7919%1000)} },
		"up to a key": func(i int) ports.Ask {
			return ports.Ask{Key: fmt.Appendf(nil, "k0005/%04d", i), Until: []byte("k0008")}
		},
	} {
		t.Run(name, func(t *testing.T) {
			p := newFakePD(slices.Delete(adjacentRegions(10), 5, 6))
			for i := range 1000 {
				p.ask(i, ask(i))
			}
			p.ask(1000, ports.Ask{Key: []byte("k0007")})
			begin := p.now
			for len(p.results) == 0 {
				p.advance()
			}
			require.Contains(t, p.results, uint64(1000))
			require.LessOrEqual(t, p.now.Sub(begin), 20*time.Millisecond)
			for p.now.Sub(begin) < 30*time.Second {
				p.advance()
			}
			require.Len(t, p.results, 1)
			require.Less(t, p.queries, 100)
			p.regions = adjacentRegions(10)
			for len(p.results) < 1001 {
				p.advance()
			}
			require.Less(t, p.now.Sub(begin), 40*time.Second)
		})
	}
}

// Lookups that need a region version that PD does not have yet share one load, and delay no lookup for other regions.
func TestStaleRegionBlocksNoOther(t *testing.T) {
	p := newFakePD(adjacentRegions(10))
	for i := range 1000 {
		p.ask(i, ports.Ask{Key: fmt.Appendf(nil, "k0005/%04d", i*7919%1000), Newer: p.regions[5].RegionVersion})
	}
	p.ask(1000, ports.Ask{Key: []byte("k0007")})
	begin := p.now
	for p.now.Sub(begin) < time.Second {
		p.advance()
	}
	require.Len(t, p.results, 1)
	require.Less(t, len(p.table.loads), 10)
	p.regions[5].Epoch.Version++
	for len(p.results) < 1001 {
		p.advance()
	}
	require.Less(t, p.now.Sub(begin), 5*time.Second)
}

// The work per lookup does not depend on the number of pending lookups.
func TestColdCacheVisitsEachLookupAFewTimes(t *testing.T) {
	for _, n := range []int{500, 5000} {
		p := newFakePD(adjacentRegions(n))
		for i := range n {
			p.ask(i, ports.Ask{Key: fmt.Appendf(nil, "k%04d", i*7919%n)})
		}
		for len(p.results) < n {
			p.advance()
		}
		require.LessOrEqual(t, p.table.lookups.visits, 4*n)
	}
}

// Lookups of all kinds are queued, among them some that no batch takes. PD fails the first batches.
func TestQueuedLookupsOfAllKindsOutlastFailedBatches(t *testing.T) {
	const n = 60
	p := newFakePD(adjacentRegions(n))
	p.regions[0].Range.Start, p.regions[n-1].Range.End = nil, nil
	p.env.Knobs.RegionsPerLoad = 8
	for i := range n {
		k := fmt.Appendf(nil, "k%04d", i*7%n)
		p.ask(i, []ports.Ask{
			{Key: k}, {Key: k, Until: []byte{}}, {Kind: ports.AskRegionByEnd, Key: k},
			{Kind: ports.AskRegionByEnd, Key: append(k, 0)}, {Kind: ports.AskRegionByEnd},
		}[i%5])
	}
	for step := 0; len(p.results) < n; step++ {
		p.unresponsive = step < 3*maxQueries
		p.advance()
		checkLookups(t, p.harness, p.table, p.table.String())
	}
	for op, cause := range p.results {
		require.Equal(t, ports.CauseNone, cause, "lookup %d", op)
	}
}

// Whatever regions PD has, and whether or not it responds, each lookup is covered by a load or queued. All lookups
// succeed once PD has every region.
func TestLookupsSucceedOncePDHasAllRegions(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		all := adjacentRegions(12)
		p := newFakePD(nil)
		if rapid.Bool().Draw(t, "follower") {
			p.outdated = adjacentRegions(rapid.IntRange(1, 12).Draw(t, "known to the follower"))
		}
		p.env.Knobs.RegionsPerLoad = rapid.IntRange(1, 4).Draw(t, "regions per load")
		name := func() []byte {
			return fmt.Appendf(nil, "k%04d/%d", rapid.IntRange(0, 11).Draw(t, "cell"), rapid.IntRange(0, 3).Draw(t, "key"))
		}
		asked := 0
		for range rapid.IntRange(1, 60).Draw(t, "steps") {
			switch rapid.IntRange(0, 6).Draw(t, "step") {
			case 0:
				p.regions = slices.DeleteFunc(slices.Clone(all), func(ports.Region) bool { return rapid.Bool().Draw(t, "unknown") })
			case 1:
				p.unresponsive = rapid.Bool().Draw(t, "silent")
			case 2:
				i := rapid.IntRange(0, 11).Draw(t, "changed")
				old := all[i].RegionVersion
				all = slices.Clone(all)
				all[i].Epoch.Version++
				p.ask(asked, ports.Ask{Key: all[i].Range.Start, Newer: old})
				asked++
			case 3:
				if len(p.waiting) > 0 {
					p.advance()
				}
			default:
				ask := ports.Ask{Key: name()}
				switch rapid.IntRange(0, 3).Draw(t, "kind") {
				case 0:
					ask.Kind = ports.AskRegionByEnd
				case 1:
					if until := name(); bytes.Compare(until, ask.Key) > 0 {
						ask.Until = until
					}
				case 2:
					if other := name(); bytes.Compare(other, ask.Key) > 0 {
						ask.Until, ask.Keys = []byte{}, [][]byte{other}
					}
				}
				p.ask(asked, ask)
				asked++
			}
			checkLookups(t, p.harness, p.table, p.table.String())
		}
		p.regions, p.unresponsive = all, false
		for p.table.lookups.len() > 0 {
			p.advance()
			checkLookups(t, p.harness, p.table, p.table.String())
		}
		require.Len(t, p.results, asked)
		for op, cause := range p.results {
			require.Equal(t, ports.CauseNone, cause, "lookup %d", op)
		}
	})
}
