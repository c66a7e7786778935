package porttest

import (
	"bytes"
	"reflect"
	"slices"
	"testing"

	"github.com/tikvx/tikvx/ports"
)

var oracleContract = []testCase[*OracleRig]{
	{"timestamps increase", checkTimestampsIncrease},
	{"every call has one answer", checkTimestampsUnique},
	{"no timestamp is given again", checkTimestampsNotRepeated},
	{"a call ends at its deadline", func(t *testing.T, r *OracleRig) { r.calls(t).checkDeadline(t) }},
	{"close answers everything", func(t *testing.T, r *OracleRig) { r.calls(t).checkClose(t) }},
}

func (r *OracleRig) calls(t *testing.T) *pdCalls {
	return &pdCalls{
		Host: r.Host, silence: r.Silence, resume: r.Continue, close: r.Close,
		submit: r.Oracle.Timestamp, successKind: ports.EventTimestamp,
		mustSucceed: func() {
			t.Helper()
			box := newInbox(t, r.Host)
			r.Oracle.Timestamp(r.Clock.Now().Add(longTimeout), tok(0), box)
			expectTimestamp(t, box.awaitTok(tok(0)))
		},
	}
}

// expectTimestamp checks that ev carries a timestamp, and returns it.
func expectTimestamp(t *testing.T, ev ports.Event) ports.Timestamp {
	t.Helper()
	if ev.Kind != ports.EventTimestamp || ev.TS == 0 {
		t.Fatalf("not a timestamp but %s", describeEvents([]ports.Event{ev}))
	}
	return ev.TS
}

// expectFailure checks that ev is an EventRefused with the given cause and a message.
func expectFailure(t *testing.T, ev ports.Event, cause ports.CauseKind) {
	t.Helper()
	if ev.Kind != ports.EventRefused || ev.Cause.Kind != cause || ev.Cause.Text == "" {
		t.Fatalf("got %s with cause %v instead of %v", describeEvents([]ports.Event{ev}), ev.Cause.Kind, cause)
	}
}

func checkTimestampsIncrease(t *testing.T, r *OracleRig) {
	box := newInbox(t, r.Host)
	var last ports.Timestamp
	for i := range 50 {
		r.Oracle.Timestamp(r.Clock.Now().Add(longTimeout), tok(i), box)
		ts := expectTimestamp(t, box.awaitTok(tok(i)))
		if ts <= last {
			t.Fatalf("%d after %d", ts, last)
		}
		last = ts
	}
}

func checkTimestampsUnique(t *testing.T, r *OracleRig) {
	const n = 500
	box := newInbox(t, r.Host)
	for i := range n {
		r.Oracle.Timestamp(r.Clock.Now().Add(longTimeout), tok(i), box)
	}
	box.await(n)
	seen := map[ports.Timestamp]bool{}
	for i := range n {
		ts := expectTimestamp(t, box.awaitTok(tok(i)))
		if seen[ts] {
			t.Fatalf("%d was given twice", ts)
		}
		seen[ts] = true
	}
	r.Oracle.Timestamp(r.Clock.Now().Add(longTimeout), tok(n), box)
	last := expectTimestamp(t, box.awaitTok(tok(n)))
	for ts := range seen {
		if ts >= last {
			t.Fatalf("%d was given before %d", ts, last)
		}
	}
}

// checkTimestampsNotRepeated rewinds PD's timestamps. Calls must fail until PD has passed the timestamps that were
// already returned.
func checkTimestampsNotRepeated(t *testing.T, r *OracleRig) {
	if r.Rewind == nil {
		t.Log("PD never allocates a timestamp twice in this fixture")
		return
	}
	box := newInbox(t, r.Host)
	calls, previousMax, failures := 0, ports.Timestamp(0), 0
	for round := range 30 {
		if round%3 == 0 {
			r.Rewind(round / 3 % 4)
		}
		first, roundMax := calls, previousMax
		for calls < first+1+round%3 {
			r.Oracle.Timestamp(r.Clock.Now().Add(longTimeout), tok(calls), box)
			calls++
		}
		seen := map[ports.Timestamp]bool{}
		for i := first; i < calls; i++ {
			ev := box.awaitTok(tok(i))
			if ev.Kind == ports.EventRefused {
				failures++
				continue
			}
			ts := expectTimestamp(t, ev)
			if ts <= previousMax || seen[ts] {
				t.Fatalf("%d was given again, after %d", ts, previousMax)
			}
			seen[ts], roundMax = true, max(roundMax, ts)
		}
		previousMax = roundMax
	}
	if failures == 0 || failures > calls/2 {
		t.Fatalf("%d of %d calls were refused", failures, calls)
	}
}

var placementContract = []testCase[*PlacementRig]{
	{"the region of a key", checkRegionByKey},
	{"the region before a key", checkRegionByEnd},
	{"consecutive regions", checkRegionScan},
	{"the buckets of regions", checkBuckets},
	{"stores", checkStores},
	{"nothing of a query is kept", checkQueryNotRetained},
	{"a query ends at its deadline", func(t *testing.T, r *PlacementRig) { r.calls(t).checkDeadline(t) }},
	{"close answers everything", func(t *testing.T, r *PlacementRig) { r.calls(t).checkClose(t) }},
}

func (r *PlacementRig) calls(t *testing.T) *pdCalls {
	return &pdCalls{
		Host: r.Host, silence: r.Silence, resume: r.Continue, close: r.Close,
		submit: func(deadline ports.Instant, tok ports.Tok, sink ports.Sink) {
			r.Placement.Ask(&ports.Query{Kind: ports.QueryRegion}, deadline, tok, sink)
		},
		successKind: ports.EventPlaced,
		mustSucceed: func() {
			t.Helper()
			expectRegions(t, r.query(t, ports.Query{Kind: ports.QueryRegion}), r.Regions[0])
		},
	}
}

// query sends a query and returns the resulting event.
func (r *PlacementRig) query(t *testing.T, q ports.Query) ports.Event {
	t.Helper()
	box := newInbox(t, r.Host)
	r.Placement.Ask(&q, r.Clock.Now().Add(longTimeout), tok(1), box)
	return box.awaitTok(tok(1))
}

// expectRegions checks that ev carries exactly the given regions, and no buckets.
func expectRegions(t *testing.T, ev ports.Event, want ...ports.Region) {
	t.Helper()
	if ev.Kind != ports.EventPlaced || len(ev.Regions) != len(want) {
		t.Fatalf("got %s and %d regions instead of %d", describeEvents([]ports.Event{ev}), len(ev.Regions), len(want))
	}
	for i, got := range ev.Regions {
		if !sameRegion(got, want[i]) {
			t.Fatalf("got %+v instead of %+v", got, want[i])
		}
	}
	if ev.Buckets != nil {
		t.Fatal("got buckets that were not requested")
	}
}

func sameRegion(a, b ports.Region) bool {
	return a.RegionVersion == b.RegionVersion && a.Leader == b.Leader && slices.Equal(a.Peers, b.Peers) &&
		slices.Equal(a.Down, b.Down) && bytes.Equal(a.Range.Start, b.Range.Start) && bytes.Equal(a.Range.End, b.Range.End)
}

func checkRegionByKey(t *testing.T, r *PlacementRig) {
	for _, region := range r.Regions {
		for _, fresh := range []bool{false, true} {
			expectRegions(t, r.query(t, ports.Query{Kind: ports.QueryRegion, Key: region.Range.Start, Fresh: fresh}), region)
			inside := append(slices.Clone(region.Range.Start), 0)
			expectRegions(t, r.query(t, ports.Query{Kind: ports.QueryRegion, Key: inside, Fresh: fresh}), region)
		}
	}
}

func checkRegionByEnd(t *testing.T, r *PlacementRig) {
	for _, region := range r.Regions {
		expectRegions(t, r.query(t, ports.Query{Kind: ports.QueryRegionByEnd, Key: region.Range.End}), region)
		inside := append(slices.Clone(region.Range.Start), 0)
		expectRegions(t, r.query(t, ports.Query{Kind: ports.QueryRegionByEnd, Key: inside}), region)
	}
}

func checkRegionScan(t *testing.T, r *PlacementRig) {
	all := r.Regions
	expectRegions(t, r.query(t, ports.Query{Kind: ports.QueryRegions, Limit: len(all) + 1}), all...)
	expectRegions(t, r.query(t, ports.Query{Kind: ports.QueryRegions, Limit: 1}), all[0])
	second := all[1].Range.Start
	expectRegions(t, r.query(t, ports.Query{Kind: ports.QueryRegions, Key: second, Limit: len(all)}), all[1:]...)
	expectRegions(t, r.query(t, ports.Query{Kind: ports.QueryRegions, End: second, Limit: len(all)}), all[0])
	var keys [][]byte
	for _, region := range all {
		keys = append(keys, region.Range.Start, append(slices.Clone(region.Range.Start), 0))
	}
	expectRegions(t, r.query(t, ports.Query{Kind: ports.QueryRegions, Keys: keys, Limit: len(all)}), all...)
}

func checkBuckets(t *testing.T, r *PlacementRig) {
	divided := 0
	check := func(q ports.Query, want []ports.Region, buckets []*ports.Buckets) {
		t.Helper()
		q.Buckets = true
		ev := r.query(t, q)
		if !slices.EqualFunc(ev.Regions, want, sameRegion) || !slices.EqualFunc(ev.Buckets, buckets, sameBuckets) {
			t.Fatalf("got %s, %+v and %+v instead of %+v and %+v",
				describeEvents([]ports.Event{ev}), ev.Regions, ev.Buckets, want, buckets)
		}
		for _, b := range ev.Buckets {
			if b != nil && len(b.Keys) > 2 {
				divided++
			}
		}
	}
	for i, region := range r.Regions {
		one, itsBuckets := r.Regions[i:i+1], r.Buckets[i:i+1]
		for _, fresh := range []bool{false, true} {
			check(ports.Query{Kind: ports.QueryRegion, Key: region.Range.Start, Fresh: fresh}, one, itsBuckets)
			check(ports.Query{Kind: ports.QueryRegionByEnd, Key: region.Range.End, Fresh: fresh}, one, itsBuckets)
		}
	}
	if divided == 0 {
		t.Fatal("no region of the fixture has more than one bucket")
	}
	all := r.Buckets
	if r.PlainScans {
		all = make([]*ports.Buckets, len(r.Regions))
	}
	check(ports.Query{Kind: ports.QueryRegions, Limit: len(all)}, r.Regions, all)
}

// sameBuckets compares buckets. It treats nil and empty keys as equal, because the wire format does.
func sameBuckets(a, b *ports.Buckets) bool {
	if a == nil || b == nil {
		return a == b
	}
	return a.Version == b.Version && slices.EqualFunc(a.Keys, b.Keys, bytes.Equal)
}

func checkStores(t *testing.T, r *PlacementRig) {
	ev := r.query(t, ports.Query{Kind: ports.QueryStores})
	got := slices.Clone(ev.Stores)
	slices.SortFunc(got, func(a, b ports.Store) int { return int(a.ID) - int(b.ID) })
	if ev.Kind != ports.EventPlaced || !reflect.DeepEqual(got, r.Stores) {
		t.Fatalf("got %s %+v instead of %+v", describeEvents([]ports.Event{ev}), got, r.Stores)
	}
	for _, s := range r.Stores {
		ev := r.query(t, ports.Query{Kind: ports.QueryStore, Store: s.ID})
		if ev.Kind != ports.EventPlaced || !reflect.DeepEqual(ev.Stores, []ports.Store{s}) {
			t.Fatalf("got %s %+v instead of %+v", describeEvents([]ports.Event{ev}), ev.Stores, s)
		}
	}
	expectFailure(t, r.query(t, ports.Query{Kind: ports.QueryStore, Store: 9_999_999}), ports.CauseNotFound)
}

func checkQueryNotRetained(t *testing.T, r *PlacementRig) {
	box := newInbox(t, r.Host)
	last := r.Regions[len(r.Regions)-1]
	q := &ports.Query{Kind: ports.QueryRegion, Key: slices.Clone(last.Range.Start)}
	r.Placement.Ask(q, r.Clock.Now().Add(longTimeout), tok(1), box)
	clear(q.Key)
	*q = ports.Query{}
	expectRegions(t, box.awaitTok(tok(1)), last)
}
