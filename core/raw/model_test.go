package raw

import (
	"bytes"
	"fmt"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/core/sm/smtest"
	"github.com/tikvx/tikvx/ports"
)

// fakeCluster is a minimal raw store: a map behind regions that split at random, with injected network faults. The map
// also serves as the test oracle.
type fakeCluster struct {
	data    map[string]string
	regions []ports.Region
	// written holds the keys that a write was applied to. writeCounts counts those writes, and maxWrites is the highest
	// count.
	written     map[string]bool
	writeCounts map[string]int
	maxWrites   int
	// requestCount counts the requests of a run. Fault injection stops after 60, so that most runs succeed.
	requestCount int
	// knobs holds the limits that requests must respect.
	knobs     sm.Knobs
	violation string
	// mayCancel makes the caller cancel at a random step.
	mayCancel bool
}

func newFakeCluster() *fakeCluster {
	r, err := smtest.ParseRegion("1:1.1 [,) 11@1*")
	if err != nil {
		panic(err)
	}
	return &fakeCluster{
		data: map[string]string{}, regions: []ports.Region{r}, written: map[string]bool{}, writeCounts: map[string]int{},
	}
}

// split splits the region that contains the key at that key.
func (c *fakeCluster) split(at string) {
	for i := range c.regions {
		r := c.regions[i]
		if !r.Range.Contains([]byte(at)) || string(r.Range.Start) == at {
			continue
		}
		r.Epoch.Version++
		right := r
		right.ID = ports.RegionID(len(c.regions) + 1)
		right.Peers = []ports.Peer{{ID: ports.PeerID(10*right.ID + 1), Store: 1}}
		right.Leader = right.Peers[0].ID
		r.Range.End, right.Range.Start = []byte(at), []byte(at)
		c.regions[i] = r
		c.regions = slices.Insert(c.regions, i+1, right)
		return
	}
}

func (c *fakeCluster) view() smtest.Regions {
	var v smtest.Regions
	for i := range c.regions {
		v = append(v, smtest.Entry(smtest.FormatRegion(&c.regions[i])))
	}
	return v
}

// serve executes a request, unless the current region differs from the region in the request's header.
func (c *fakeCluster) serve(hdr *ports.Header, req ports.Request) ports.Reply {
	for i := range c.regions {
		if c.regions[i].RegionVersion == hdr.Region {
			return c.execute(req)
		}
	}
	f := &ports.RegionFault{Kind: ports.FaultEpochNotMatch, Regions: c.regions}
	return &ports.RawGetReply{ReplyHeader: ports.ReplyHeader{Fault: f}}
}

// checkBatchLimits checks a batch's key count and, for a put, the size of all pairs except the last.
func (c *fakeCluster) checkBatchLimits(req ports.Request) {
	keys, size := 0, 0
	switch req := req.(type) {
	case *ports.RawBatchGetRequest:
		keys = len(req.Keys)
	case *ports.RawBatchDeleteRequest:
		keys = len(req.Keys)
	case *ports.RawBatchPutRequest:
		keys = len(req.Pairs)
		for _, p := range req.Pairs[:keys-1] {
			size += len(p.Key) + len(p.Value)
		}
	default:
		return
	}
	if keys == 0 || keys > c.knobs.RawBatchKeys || size >= c.knobs.RawBatchBytes {
		c.violation = fmt.Sprintf("a request with %d keys, %d bytes before the last", keys, size)
	}
}

func (c *fakeCluster) execute(req ports.Request) ports.Reply {
	done := &ports.RawWriteReply{Of: req.Verb()}
	switch req := req.(type) {
	case *ports.RawBatchGetRequest:
		r := &ports.RawBatchGetReply{}
		for _, k := range req.Keys {
			if v, ok := c.data[string(k)]; ok {
				r.Pairs = append(r.Pairs, ports.Pair{Key: k, Value: []byte(v)})
			}
		}
		return r
	case *ports.RawBatchPutRequest:
		for _, p := range req.Pairs {
			c.data[string(p.Key)] = string(p.Value)
			c.recordWrite(string(p.Key))
		}
	case *ports.RawBatchDeleteRequest:
		for _, k := range req.Keys {
			delete(c.data, string(k))
			c.recordWrite(string(k))
		}
	case *ports.RawDeleteRangeRequest:
		for k := range c.data {
			if req.Range.Contains([]byte(k)) {
				delete(c.data, k)
				c.recordWrite(k)
			}
		}
	case *ports.RawScanRequest:
		r := &ports.RawScanReply{}
		for _, k := range c.keysIn(req.Range, req.Reverse) {
			if len(r.Pairs) < int(req.Limit) {
				r.Pairs = append(r.Pairs, ports.Pair{Key: []byte(k), Value: []byte(c.data[k])})
			}
		}
		return r
	}
	return done
}

func (c *fakeCluster) recordWrite(k string) {
	c.written[k] = true
	c.writeCounts[k]++
	c.maxWrites = max(c.maxWrites, c.writeCounts[k])
}

// keysIn returns the keys of a range in scan order.
func (c *fakeCluster) keysIn(rng ports.KeyRange, reverse bool) []string {
	var keys []string
	for k := range c.data {
		if rng.Contains([]byte(k)) {
			keys = append(keys, k)
		}
	}
	slices.Sort(keys)
	if reverse {
		slices.Reverse(keys)
	}
	return keys
}

// respond returns the response event for an effect, and may inject a fault.
func (c *fakeCluster) respond(t *rapid.T, r *smtest.Runner, e *pendingEffect) ports.Event {
	ev := ports.Event{Tok: e.tok}
	switch e.kind {
	case sm.EffectArm:
		r.Now = max(r.Now, e.at)
		ev.Kind = ports.EventTimer
		return ev
	case sm.EffectAsk:
		r.Env.Regions = c.view()
		ev.Kind = ports.EventTell
		return ev
	case sm.EffectSend, sm.EffectTimestamp, sm.EffectQuery, sm.EffectProbe, sm.EffectLearn, sm.EffectTell,
		sm.EffectForget, sm.EffectAnswer:
	}
	ev.Kind = ports.EventReply
	if c.requestCount++; c.requestCount > 60 {
		ev.Reply = c.serve(&e.header, e.request)
		return ev
	}
	switch rapid.IntRange(0, 12).Draw(t, "fate") {
	case 7:
		ev.Kind, ev.Cause = ports.EventUnsent, ports.Cause{Kind: ports.CauseConnection}
	case 8:
		ev.Kind, ev.Cause = ports.EventLost, ports.Cause{Kind: ports.CauseConnection}
		if rapid.Bool().Draw(t, "applied") {
			c.serve(&e.header, e.request)
		}
		if rapid.Bool().Draw(t, "changes") { // forces the keys to be regrouped
			c.split(rapid.SampledFrom(alphabet).Draw(t, "split"))
		}
	case 9:
		stale := &ports.RegionFault{Kind: ports.FaultStaleCommand}
		ev.Reply = &ports.RawGetReply{ReplyHeader: ports.ReplyHeader{Fault: stale}}
		if rapid.Bool().Draw(t, "applied") {
			c.serve(&e.header, e.request)
		}
	case 12:
		gone := &ports.RegionFault{Kind: ports.FaultRegionNotFound, Text: "region 1 not found"}
		ev.Reply = &ports.RawGetReply{ReplyHeader: ports.ReplyHeader{Fault: gone}}
		if rapid.Bool().Draw(t, "applied") {
			c.serve(&e.header, e.request)
		}
	case 10:
		c.split(rapid.SampledFrom(alphabet).Draw(t, "split"))
		ev.Reply = c.serve(&e.header, e.request)
	case 11:
		text := rapid.SampledFrom([]string{"Deadline is exceeded", "invalid cf name"}).Draw(t, "text") // retryable or not
		late := &ports.RawWriteReply{Of: e.request.Verb(), Text: text}
		if ev.Reply = late; !late.Of.Proposes() || rapid.Bool().Draw(t, "served") {
			ev.Reply = c.serve(&e.header, e.request)
		}
		if w, write := ev.Reply.(*ports.RawWriteReply); write && w != late && rapid.Bool().Draw(t, "haunted") {
			w.Text = "haunted"
		}
	default:
		ev.Reply = c.serve(&e.header, e.request)
	}
	return ev
}

// pendingEffect is a copy of an outstanding effect.
type pendingEffect struct {
	tok     ports.Tok
	kind    sm.EffectKind
	at      ports.Instant
	header  ports.Header
	request ports.Request
}

// copyEffect copies an effect, because the machine may reuse the memory of its request.
func copyEffect(e *sm.Effect) *pendingEffect {
	r := &pendingEffect{tok: e.Tok, kind: e.Kind, at: e.At}
	if e.Header != nil {
		r.header = *e.Header
	}
	switch req := e.Request.(type) {
	case *ports.RawBatchGetRequest:
		c := *req
		r.request = &c
	case *ports.RawBatchPutRequest:
		c := *req
		r.request = &c
	case *ports.RawBatchDeleteRequest:
		c := *req
		r.request = &c
	case *ports.RawDeleteRangeRequest:
		c := *req
		r.request = &c
	case *ports.RawScanRequest:
		c := *req
		r.request = &c
	}
	return r
}

// run responds to a machine's effects until it is done.
func (c *fakeCluster) run(t *rapid.T, m sm.Machine) {
	r := newRunner(m)
	r.Env.Regions, r.Env.Stores, r.Status = c.view(), smtest.Up(1), nil
	knobs := *r.Env.Knobs
	knobs.Workers = rapid.IntRange(1, 4).Draw(t, "workers")
	knobs.RawBatchKeys = rapid.IntRange(1, 5).Draw(t, "batch keys")
	knobs.RawBatchBytes = rapid.IntRange(1, 9).Draw(t, "batch bytes")
	r.Env.Knobs, c.knobs = &knobs, knobs
	c.requestCount = 0
	var pending []*pendingEffect
	feed := func(ev ports.Event) {
		r.Feed(ev)
		for i := range r.Effects {
			if r.Effects[i].Tok != (ports.Tok{}) {
				pending = append(pending, copyEffect(&r.Effects[i]))
				c.checkBatchLimits(r.Effects[i].Request)
			}
		}
	}
	feed(ports.Event{Kind: ports.EventStart})
	for steps := 0; !m.Done(); steps++ {
		if len(pending) == 0 || steps > 2000 {
			t.Fatalf("no end: %s", m)
		}
		if c.violation != "" {
			t.Fatal(c.violation)
		}
		if c.mayCancel && rapid.IntRange(0, 7).Draw(t, "leaves") == 7 {
			feed(ports.Event{Kind: ports.EventCancel})
			c.mayCancel = false
			continue
		}
		n := rapid.IntRange(0, len(pending)-1).Draw(t, "which")
		e := pending[n]
		pending = slices.Delete(pending, n, n+1)
		ev := c.respond(t, r, e)
		feed(ev)
		if rapid.IntRange(0, 9).Draw(t, "again") == 9 {
			feed(ev)
		}
	}
	for _, e := range pending { // requests still in flight may be applied after the machine is done
		if e.kind == sm.EffectSend && rapid.Bool().Draw(t, "arrives") {
			c.serve(&e.header, e.request)
		}
	}
}

var alphabet = []string{"a", "b", "ba", "c", "d", "e", "f", "g"}

func (c *fakeCluster) fill(t *rapid.T) {
	for _, k := range rapid.SliceOfDistinct(rapid.SampledFrom(alphabet), rapid.ID[string]).Draw(t, "present") {
		c.data[k] = "old " + k
	}
	for range rapid.IntRange(0, 3).Draw(t, "splits") {
		c.split(rapid.SampledFrom(alphabet).Draw(t, "split"))
	}
}

func drawKeys(t *rapid.T) [][]byte {
	names := rapid.SliceOfDistinct(rapid.SampledFrom(alphabet), rapid.ID[string]).Draw(t, "keys")
	slices.Sort(names)
	return keysOf(names...)
}

const modelDeadline = ports.Instant(time.Hour)

// A batch reports a correct outcome for each key under any network fault. With ForCAS it writes no key twice.
func TestBatchMatchesModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		c := newFakeCluster()
		c.fill(t)
		before := map[string]string{}
		for k, v := range c.data {
			before[k] = v
		}
		keys := drawKeys(t)
		var b Batch
		verbs := []ports.Verb{ports.VerbRawBatchGet, ports.VerbRawBatchPut, ports.VerbRawBatchDelete}
		verb := rapid.SampledFrom(verbs).Draw(t, "verb")
		opt := Options{ForCAS: rapid.Bool().Draw(t, "atomic")}
		want := map[string]string{}
		switch verb {
		case ports.VerbRawBatchGet:
			b.InitGet(keys, opt, modelDeadline)
		case ports.VerbRawBatchPut:
			var pairs []ports.KV
			for _, k := range keys {
				want[string(k)] = "new " + string(k)
				pairs = append(pairs, ports.KV{Key: k, Value: []byte(want[string(k)])})
			}
			b.InitPut(pairs, opt, modelDeadline)
		default:
			b.InitDelete(keys, opt, modelDeadline)
		}
		c.mayCancel = verb != ports.VerbRawBatchGet && rapid.Bool().Draw(t, "leaves")
		c.run(t, &b)
		if verb == ports.VerbRawBatchGet {
			c.checkRead(t, &b, keys)
			return
		}
		if opt.ForCAS && c.maxWrites > 1 {
			t.Fatalf("a key was written %d times", c.maxWrites)
		}
		for i, k := range keys {
			name := string(k)
			value, present := c.data[name]
			wanted, put := want[name]
			switch o := b.Outcomes()[i]; {
			case o == Applied && (present != put || value != wanted):
				t.Fatalf("%s is reported as applied and is %q", name, value)
			case o == NotApplied && c.written[name]:
				t.Fatalf("%s is reported as not applied and was written", name)
			case o != Applied && !b.Failure().Failed():
				t.Fatalf("%s is %s without a failure", name, o)
			}
		}
		for k := range c.written {
			if _, asked := slices.BinarySearchFunc(keys, []byte(k), bytes.Compare); !asked {
				t.Fatalf("%s was written", k)
			}
		}
		for k, v := range before {
			if !c.written[k] && c.data[k] != v {
				t.Fatalf("%s changed by itself", k)
			}
		}
	})
}

func (c *fakeCluster) checkRead(t *rapid.T, b *Batch, keys [][]byte) {
	if b.Failure().Failed() {
		t.Fatalf("a read failed: %+v", b.Failure())
	}
	got := map[string]string{}
	for _, p := range b.Pairs() {
		got[string(p.Key)] = string(p.Value)
	}
	want := map[string]string{}
	for _, k := range keys {
		if v, ok := c.data[string(k)]; ok {
			want[string(k)] = v
		}
	}
	if fmt.Sprint(got) != fmt.Sprint(want) || len(b.Pairs()) != len(want) {
		t.Fatalf("read %v, want %v", got, want)
	}
}

func drawRange(t *rapid.T) ports.KeyRange {
	bound := rapid.SampledFrom(append([]string{""}, alphabet...))
	bounds := rapid.SliceOfNDistinct(bound, 2, 2, rapid.ID[string]).Draw(t, "range")
	slices.Sort(bounds)
	if rapid.Bool().Draw(t, "open") {
		bounds[1] = ""
	}
	return ports.KeyRange{Start: []byte(bounds[0]), End: []byte(bounds[1])}
}

// A paged scan returns each key of its range once, in order.
func TestScanMatchesModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		c := newFakeCluster()
		c.fill(t)
		rng, reverse := drawRange(t), rapid.Bool().Draw(t, "reverse")
		want := c.keysIn(rng, reverse)
		var got []string
		for more := true; more; {
			var s ScanPage
			limit := rapid.IntRange(1, 4).Draw(t, "limit")
			s.Init(rng, limit, reverse, false, Options{}, modelDeadline)
			c.run(t, &s)
			if s.Failure().Failed() {
				t.Fatalf("a scan failed: %+v", s.Failure())
			}
			for _, p := range s.Pairs() {
				got = append(got, string(p.Key))
			}
			before := rng
			if rng, more = s.Next(); more && bytes.Equal(rng.Start, before.Start) && bytes.Equal(rng.End, before.End) {
				t.Fatalf("a page of %d pairs made no progress", len(s.Pairs()))
			}
		}
		if !slices.Equal(got, want) {
			t.Fatalf("scanned %v, want %v", got, want)
		}
	})
}

// An Applied deletion empties its range, and a NotApplied deletion deletes nothing. After an Unknown deletion, the keys
// before Rest are deleted. Keys outside the range are never deleted.
func TestDeleteRangeMatchesModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		c := newFakeCluster()
		c.fill(t)
		rng := drawRange(t)
		outside := len(c.data) - len(c.keysIn(rng, false))
		var d DeleteRange
		d.Init(rng, Options{}, modelDeadline)
		c.run(t, &d)
		left := c.keysIn(rng, false)
		switch d.Outcome() {
		case Applied:
			if len(left) > 0 || d.Failure().Failed() {
				t.Fatalf("applied, and %v is left; %+v", left, d.Failure())
			}
		case NotApplied:
			if len(c.written) > 0 || !d.Failure().Failed() {
				t.Fatalf("not applied, and %v was deleted; %+v", c.written, d.Failure())
			}
		case Unknown:
			if len(left) > 0 && bytes.Compare([]byte(left[0]), d.Rest().Start) < 0 || !d.Failure().Failed() {
				t.Fatalf("%v is left, though only %v may be; %+v", left, d.Rest(), d.Failure())
			}
		}
		if len(c.data)-len(left) != outside {
			t.Fatalf("something outside of %v was deleted", rng)
		}
	})
}
