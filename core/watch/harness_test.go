package watch

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/core/ts"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/support/smtest"
)

// start is the timestamp after which the tests watch, and current is the timestamp that PD returns.
const start, current ports.Timestamp = 10, 1 << 30

// rig runs a watch. Timestamps and requests are answered at once, unless manual is set. The test plays the feeds.
type rig struct {
	t testing.TB
	Watch
	env sm.Env
	now ports.Instant
	// manual leaves timestamps and requests in pending, where lookups and probes always go.
	manual  bool
	pending []sm.Effect
	// reply, if not nil, replaces the empty reply to a request.
	reply func(ports.Request) ports.Reply
	// streams maps each store to its open feed. registered and companions hold the latest registrations of each region.
	streams                map[ports.StoreID]sm.Stream
	registered, companions map[ports.RegionID]sent
	// log lists the effects on feeds since the last call of effects. batches holds the batches that the caller has not
	// taken yet.
	log     []string
	batches []Batch
}

type sent struct {
	ports.FeedRegistration
	stream sm.Stream
}

// newRig returns a watch that has not started. The range is ["a", "q") unless spec has one.
func newRig(t testing.TB, spec Spec, bounds ...string) *rig {
	knobs := sm.DefaultKnobs()
	r := &rig{t: t, now: 1, streams: map[ports.StoreID]sm.Stream{}, registered: map[ports.RegionID]sent{}}
	r.companions = map[ports.RegionID]sent{}
	r.env = sm.Env{Knobs: &knobs, Stores: smtest.Up(1, 2), Txns: smtest.Txns{}}
	r.layout(1, bounds...)
	if spec.Range.Start == nil {
		spec.Range = keys("a", "q")
	}
	spec.After, spec.Buffer = cmp.Or(spec.After, start), cmp.Or(spec.Buffer, 1<<20)
	r.Init(spec)
	return r
}

// live returns a watch whose regions have all finished their scans.
func live(t testing.TB, spec Spec, bounds ...string) *rig {
	r := newRig(t, spec, bounds...)
	r.begin()
	for i := range len(bounds) + 1 {
		r.rows(ports.RegionID(i+1), initialized)
	}
	r.log = nil
	return r
}

func keys(start, end string) ports.KeyRange {
	return ports.KeyRange{Start: []byte(start), End: []byte(end)}
}

// sortedRegions is a region cache for any number of regions.
type sortedRegions struct{ smtest.Regions }

func (v sortedRegions) Find(key []byte, _ ports.Instant) *sm.Region {
	i, found := slices.BinarySearchFunc(v.Regions, key, func(r *sm.Region, key []byte) int {
		return slices.Compare(r.Range.Start, key)
	})
	if !found {
		i--
	}
	return v.Regions[i]
}

// layout sets the regions. They are numbered from 1, and alternate between stores 1 and 2.
func (r *rig) layout(version uint64, bounds ...string) {
	var view smtest.Regions
	for i := range len(bounds) + 1 {
		region := &sm.Region{Expiry: ports.Never}
		region.ID, region.Epoch.Version = ports.RegionID(i+1), version
		region.Peers = []ports.Peer{{ID: ports.PeerID(i + 1), Store: ports.StoreID(1 + i%2)}}
		if i > 0 {
			region.Range.Start = r.env.Codec.RegionKey(nil, []byte(bounds[i-1]))
			view[i-1].Range.End = region.Range.Start
		}
		view = append(view, region)
	}
	r.env.Regions = sortedRegions{view}
}

func (r *rig) begin() { r.post(ports.Event{Kind: ports.EventStart}) }

func (r *rig) post(first ports.Event) {
	var out sm.Effects
	for events := []ports.Event{first}; len(events) > 0; events = events[1:] {
		events[0].Now = r.now
		r.Step(&r.env, &events[0], &out)
		for i := range out.List {
			events = r.perform(&out.List[i], events)
		}
		out.Reset()
		if b, ok := r.TakeBatch(); ok {
			r.batches = append(r.batches, b)
		}
	}
}

func (r *rig) perform(e *sm.Effect, events []ports.Event) []ports.Event {
	switch {
	case e.Kind == sm.EffectTimestamp && !r.manual:
		return append(events, ports.Event{Kind: ports.EventTimestamp, Tok: e.Tok, TS: current})
	case e.Kind == sm.EffectSend && !r.manual:
		reply := ports.NewReply(e.Request.Verb())
		if r.reply != nil {
			reply = cmp.Or(r.reply(e.Request), reply)
		}
		return append(events, ports.Event{Kind: ports.EventReply, Tok: e.Tok, Reply: reply})
	case e.Kind == sm.EffectOpenFeed:
		r.streams[e.To.Store] = e.Stream
		r.log = append(r.log, fmt.Sprint("open ", e.To.Store))
	case e.Kind == sm.EffectCancel:
		r.log = append(r.log, "cancel")
	case e.Kind == sm.EffectRegister:
		g := e.Registration
		require.LessOrEqual(r.t, slices.Compare(g.Range.Start, g.Range.End), 0, "a reversed range stops a store")
		require.NotEmpty(r.t, g.Range.Start, "a store ignores both bounds if one is empty")
		if g.Region == 0 {
			r.log = append(r.log, "ping")
			break
		}
		if slices.Equal(g.Range.Start, g.Range.End) {
			r.companions[g.Region] = sent{*g, e.Stream}
			r.log = append(r.log, fmt.Sprint("companion ", g.Region))
			break
		}
		r.registered[g.Region] = sent{*g, e.Stream}
		r.log = append(r.log, fmt.Sprintf("register %d [%s,%s) from %d", g.Region, plain(g.Range.Start),
			plain(g.Range.End), g.Checkpoint))
	case e.Kind == sm.EffectDeregister:
		r.log = append(r.log, fmt.Sprint("deregister ", e.Registration.Region))
	case e.Kind != sm.EffectMore && e.Tok.Gen != 0 && e.Tok.Gen != r.timer:
		r.pending = append(r.pending, *e)
	}
	return events
}

// plain decodes a bound, and shortens a long one.
func plain(bound []byte) string {
	k, _ := key.AppendDecoded(nil, bound)
	if len(k) > 100 {
		return "max"
	}
	return string(k)
}

// answer responds to the oldest pending effect of a kind.
func (r *rig) answer(kind sm.EffectKind, ev ports.Event) {
	r.t.Helper()
	i := slices.IndexFunc(r.pending, func(e sm.Effect) bool { return e.Kind == kind })
	require.GreaterOrEqual(r.t, i, 0, "no effect of kind %d is pending", kind)
	ev.Tok = r.pending[i].Tok
	r.pending = slices.Delete(r.pending, i, i+1)
	r.post(ev)
}

// answerProbes lets all pending probes succeed.
func (r *rig) answerProbes() {
	for slices.ContainsFunc(r.pending, func(e sm.Effect) bool { return e.Kind == sm.EffectProbe }) {
		r.answer(sm.EffectProbe, ports.Event{Kind: ports.EventProbed})
	}
}

// effects returns the effects on feeds since the last call.
func (r *rig) effects() string {
	text := strings.Join(r.log, "; ")
	r.log = nil
	return text
}

// ticks lets n ticks pass, and calls the functions before each.
func (r *rig) ticks(n int, before ...func()) {
	for range n {
		for _, f := range before {
			f()
		}
		r.now = r.now.Add(Tick)
		r.post(ports.Event{Kind: ports.EventTimer, Tok: ports.Tok{Gen: r.timer}})
	}
}

// send delivers an event of a registration.
func (r *rig) send(to sent, e ports.FeedEvent) {
	e.FeedID = to.FeedID
	r.post(ports.Event{
		Kind: ports.EventReply, Tok: ports.Tok{Gen: uint32(to.stream)}, Reply: &ports.FeedReply{Events: []ports.FeedEvent{e}},
	})
}

func (r *rig) rows(region ports.RegionID, rows ...ports.FeedRow) {
	r.send(r.registered[region], ports.FeedEvent{Rows: rows})
}

func (r *rig) resolve(region ports.RegionID, ts ports.Timestamp) {
	r.send(r.registered[region], ports.FeedEvent{Kind: ports.FeedResolved, Resolved: ts})
}

func (r *rig) regionError(region ports.RegionID, kind ports.FaultKind) {
	r.send(r.registered[region], ports.FeedEvent{Kind: ports.FeedRegionError, Fault: &ports.RegionFault{Kind: kind}})
}

func (r *rig) breakFeed(store ports.StoreID, cause ports.CauseKind) {
	tok := ports.Tok{Gen: uint32(r.streams[store])}
	r.post(ports.Event{Kind: ports.EventLost, Tok: tok, Cause: ports.Cause{Kind: cause}})
}

func (r *rig) demand() {
	r.post(ports.Event{Kind: ports.EventLearn, Fact: &ports.Fact{Value: &Demand{}}})
}

// next takes the batch that is ready, formats it, and demands another. It returns "" if none is ready.
func (r *rig) next() string {
	if len(r.batches) == 0 {
		return ""
	}
	var b strings.Builder
	for _, c := range r.batches[0].Changes {
		if c.Deleted {
			fmt.Fprintf(&b, "-%s@%d ", c.Key, c.CommitTS)
		} else {
			fmt.Fprintf(&b, "%s=%s@%d ", c.Key, c.Value, c.CommitTS)
		}
	}
	fmt.Fprint(&b, "through ", uint64(r.batches[0].Through))
	r.batches, r.now = r.batches[1:], r.now.Add(emptyBatchGap)
	r.demand()
	return b.String()
}

// notices returns the kinds of the notices since the last report.
func (r *rig) notices() (kinds []NoticeKind) {
	for _, n := range r.report.notices {
		kinds = append(kinds, n.Kind)
	}
	r.report.notices = nil
	return kinds
}

var initialized = ports.FeedRow{Kind: ports.RowInitialized}

// row returns a row for "key=value", or for a delete if there is no "=".
func row(kind ports.RowKind, pair string, startTS, commitTS ports.Timestamp) ports.FeedRow {
	k, v, put := strings.Cut(pair, "=")
	return ports.FeedRow{Kind: kind, Key: []byte(k), Value: []byte(v), Deleted: !put, StartTS: startTS, CommitTS: commitTS}
}

func prewritten(pair string, startTS ports.Timestamp) ports.FeedRow {
	return row(ports.RowPrewrite, pair, startTS, 0)
}

func commit(pair string, startTS, commitTS ports.Timestamp) ports.FeedRow {
	return row(ports.RowCommit, pair, startTS, commitTS)
}

func rollback(key string, startTS ports.Timestamp) ports.FeedRow {
	return row(ports.RowRollback, key, startTS, 0)
}

func committed(pair string, commitTS ports.Timestamp) ports.FeedRow {
	return row(ports.RowCommitted, pair, commitTS-1, commitTS)
}

// pdTime returns the timestamp that PD would return now.
func (r *rig) pdTime() ports.Timestamp { return ts.Add(current, r.now.Sub(0)) }
