package raw

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/tikvx/tikvx/adapters/sim/mvcc"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/support/coretest"
	"github.com/tikvx/tikvx/tests/support/ranges"
)

var alphabet = []string{"a", "b", "ba", "c", "d", "e", "f", "g"}

// rawCluster is the fake cluster around a raw command, with random values, regions and faults.
type rawCluster struct {
	*coretest.Cluster
	// writes counts the writes that were applied to each key.
	writes map[string]int
	// mayCancel makes the caller cancel at a random step.
	mayCancel bool
}

func newRawCluster(t *rapid.T) *rawCluster {
	c := &rawCluster{Cluster: coretest.NewCluster(t), writes: map[string]int{}}
	for _, k := range drawKeys(t) {
		c.Data.Raw(0).Put(&ports.RawPutRequest{Key: k, Value: []byte("old " + string(k))}, &ports.RawWriteReply{})
	}
	for range c.Draw(0, 3, "splits") {
		c.split()
	}
	lostAndSplit := func(_ *coretest.Cluster, e *sm.Effect) ports.Event {
		ev := coretest.Lost(coretest.MaybeExecuted)(c.Cluster, e)
		if c.Flip("split") { // forces the keys to be regrouped
			c.split()
		}
		return ev
	}
	splitFirst := func(_ *coretest.Cluster, e *sm.Effect) ports.Event {
		c.split()
		return c.Perform(e)
	}
	c.Observe, c.Serve = c.checkBatchLimits, c.serve
	c.Faults = append(make([]coretest.Fault, 7),
		coretest.Unsent(), lostAndSplit, coretest.Rejected(ports.FaultStaleCommand, coretest.MaybeExecuted), splitFirst,
		failWithText, coretest.Rejected(ports.FaultRegionNotFound, coretest.MaybeExecuted))
	return c
}

func (c *rawCluster) split() { c.Split([]byte(rapid.SampledFrom(alphabet).Draw(c.T, "split"))) }

// failWithText answers a write with an error text, retryable or not. An applied write may get an unknown text.
func failWithText(c *coretest.Cluster, e *sm.Effect) ports.Event {
	if verb := e.Request.Verb(); verb.Proposes() && !c.Flip("served") {
		text := rapid.SampledFrom([]string{"Deadline is exceeded", "invalid cf name"}).Draw(c.T, "text")
		return coretest.Reply(&ports.RawWriteReply{Of: verb, Text: text})
	}
	ev := c.Perform(e)
	if w, write := ev.Reply.(*ports.RawWriteReply); write && c.Flip("unknown text") {
		w.Text = "haunted"
	}
	return ev
}

// checkBatchLimits checks a batch's key count and, for a put, the size of all pairs except the last.
func (c *rawCluster) checkBatchLimits(e *sm.Effect) {
	keys, size := 0, 0
	switch req := e.Request.(type) {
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
	if keys == 0 || keys > c.Env.Knobs.RawBatchKeys || size >= c.Env.Knobs.RawBatchBytes {
		c.T.Fatalf("a request with %d keys, %d bytes before the last", keys, size)
	}
}

// serve executes a request, and counts its writes.
func (c *rawCluster) serve(region ports.KeyRange, e *sm.Effect) ports.Reply {
	if q, ok := e.Request.(*ports.RawDeleteRangeRequest); ok {
		covered, reply := c.keysIn(q.Range, false), c.Execute(region, e)
		if reply.(*ports.RawWriteReply).Text == "" { // the store rejects a bound that is longer than any key
			for _, k := range covered {
				c.writes[k]++
			}
		}
		return reply
	}
	if keys := ports.KeysOf(e.Request); e.Request.Verb().Proposes() {
		keys.All(func(k []byte) bool { c.writes[string(k)]++; return true })
	}
	return c.Execute(region, e)
}

// values returns the stored pairs.
func (c *rawCluster) values() map[string]string {
	reply, all := ports.RawScanReply{}, map[string]string{}
	c.Data.Raw(0).Scan(&ports.RawScanRequest{Limit: 100}, mvcc.Extent{}, &reply)
	for _, p := range reply.Pairs {
		all[string(p.Key)] = string(p.Value)
	}
	return all
}

// keysIn returns the keys of a range in scan order.
func (c *rawCluster) keysIn(rng ports.KeyRange, reverse bool) []string {
	keys := slices.Sorted(maps.Keys(c.values()))
	if reverse {
		slices.Reverse(keys)
	}
	return slices.DeleteFunc(keys, func(k string) bool { return !rng.Contains([]byte(k)) })
}

// run responds to a machine's effects until it is done. The number of faults is limited, so that most runs succeed.
func (c *rawCluster) run(m sm.Machine) {
	knobs := c.Env.Knobs
	knobs.Workers, knobs.RawBatchKeys = c.Draw(1, 4, "workers"), c.Draw(1, 5, "batch keys")
	knobs.RawBatchBytes, c.FaultsLeft = c.Draw(1, 9, "batch bytes"), 25
	for c.Start(m); !m.Done(); {
		if c.mayCancel && c.Draw(0, 7, "cancel") == 7 {
			c.mayCancel = false
			c.Feed(ports.Event{Kind: ports.EventCancel})
		} else {
			c.Step()
		}
	}
	for _, e := range c.Pending { // requests still in flight may be applied after the machine is done
		if e.Kind == sm.EffectSend && c.Flip("arrives") {
			c.Deliver(e)
		}
	}
}

func drawKeys(t *rapid.T) [][]byte {
	names := rapid.SliceOfDistinct(rapid.SampledFrom(alphabet), rapid.ID[string]).Draw(t, "keys")
	slices.Sort(names)
	return coretest.Keys(names...)
}

const modelDeadline = ports.Instant(time.Hour)

// A batch reports a correct outcome for each key under any network fault. An atomic one writes no key twice.
func TestBatchMatchesModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		c := newRawCluster(t)
		before := c.values()
		keys := drawKeys(t)
		var b Batch
		verbs := []ports.Verb{ports.VerbRawBatchGet, ports.VerbRawBatchPut, ports.VerbRawBatchDelete}
		verb := rapid.SampledFrom(verbs).Draw(t, "verb")
		opt := Options{Mode: rapid.SampledFrom([]WriteMode{Unordered, Atomic, Resend}).Draw(t, "mode")}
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
		c.run(&b)
		if verb == ports.VerbRawBatchGet {
			c.checkRead(t, &b, keys)
			return
		}
		after := c.values()
		for i, k := range keys {
			name := string(k)
			value, present := after[name]
			wanted, put := want[name]
			switch o := b.Outcomes()[i]; {
			case o == Applied && (present != put || value != wanted):
				t.Fatalf("%s is reported as applied and is %q", name, value)
			case o == NotApplied && c.writes[name] > 0:
				t.Fatalf("%s is reported as not applied and was written", name)
			case o != Applied && !b.Failure().Failed():
				t.Fatalf("%s is %s without a failure", name, o)
			}
		}
		for k, n := range c.writes {
			if opt.Mode == Atomic && n > 1 {
				t.Fatalf("%s was written %d times", k, n)
			}
			if _, asked := slices.BinarySearchFunc(keys, []byte(k), bytes.Compare); !asked {
				t.Fatalf("%s was written", k)
			}
		}
		for k, v := range before {
			if c.writes[k] == 0 && after[k] != v {
				t.Fatalf("%s changed by itself", k)
			}
		}
	})
}

func (c *rawCluster) checkRead(t *rapid.T, b *Batch, keys [][]byte) {
	if b.Failure().Failed() {
		t.Fatalf("a read failed: %+v", b.Failure())
	}
	got := map[string]string{}
	for _, p := range b.Pairs() {
		got[string(p.Key)] = string(p.Value)
	}
	want := map[string]string{}
	for _, k := range keys {
		if v, ok := c.values()[string(k)]; ok {
			want[string(k)] = v
		}
	}
	if fmt.Sprint(got) != fmt.Sprint(want) || len(b.Pairs()) != len(want) {
		t.Fatalf("read %v, want %v", got, want)
	}
}

func drawRange(t *rapid.T) ports.KeyRange {
	return ranges.Space{Keys: alphabet}.Draw(func(n int) int { return rapid.IntRange(0, n-1).Draw(t, "range") })
}

// A paged scan returns each key of its range once, in order.
func TestScanMatchesModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		c := newRawCluster(t)
		rng, reverse := drawRange(t), rapid.Bool().Draw(t, "reverse")
		want := c.keysIn(rng, reverse)
		var got []string
		for more := true; more; {
			var s ScanPage
			limit := rapid.IntRange(1, 4).Draw(t, "limit")
			s.Init(rng, limit, reverse, false, Options{}, modelDeadline)
			c.run(&s)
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
		c := newRawCluster(t)
		rng := drawRange(t)
		outside := len(c.values()) - len(c.keysIn(rng, false))
		var d DeleteRange
		d.Init(rng, Options{}, modelDeadline)
		c.run(&d)
		left := c.keysIn(rng, false)
		switch d.Outcome() {
		case Applied:
			if len(left) > 0 || d.Failure().Failed() {
				t.Fatalf("applied, and %v is left; %+v", left, d.Failure())
			}
		case NotApplied:
			if len(c.writes) > 0 || !d.Failure().Failed() {
				t.Fatalf("not applied, and %v was deleted; %+v", c.writes, d.Failure())
			}
		case Unknown:
			if len(left) > 0 && bytes.Compare([]byte(left[0]), d.Rest().Start) < 0 || !d.Failure().Failed() {
				t.Fatalf("%v is left, though only %v may be; %+v", left, d.Rest(), d.Failure())
			}
		}
		if len(c.values())-len(left) != outside {
			t.Fatalf("something outside of %v was deleted", rng)
		}
	})
}
