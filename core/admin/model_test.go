package admin_test

import (
	"bytes"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tikvx/tikvx/core/admin"
	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/core/sm/smtest"
	"github.com/tikvx/tikvx/ports"
)

// fakeCluster is a minimal raw cluster with one-letter keys. Its regions split and merge at random, and responses may
// be lost.
type fakeCluster struct {
	t       *rapid.T
	regions []ports.Region
	lastID  ports.RegionID
	// faultsLeft is the number of remaining requests that may meet a fault or a region change.
	faultsLeft int
	// covered holds the keys that requests have covered. locks holds the number of transactions that lock each key.
	covered map[byte]bool
	locks   map[byte]int
	// bounds, if set, must contain every region that receives a request.
	bounds *ports.KeyRange
}

const letters = "abcdefghij"

func newFakeCluster(t *rapid.T) *fakeCluster {
	r, err := smtest.ParseRegion("1:1.1 [,) 11@1*")
	require.NoError(t, err)
	c := &fakeCluster{t: t, regions: []ports.Region{r}, lastID: 1, covered: map[byte]bool{}, locks: map[byte]int{}}
	for range rapid.IntRange(0, 5).Draw(t, "splits") {
		c.split(c.drawKey("split"))
	}
	c.faultsLeft = rapid.IntRange(0, 9).Draw(t, "changes")
	return c
}

func (c *fakeCluster) drawKey(label string) []byte {
	return []byte{letters[rapid.IntRange(0, 9).Draw(c.t, label)]}
}

// drawRange returns a random non-empty range.
func (c *fakeCluster) drawRange() ports.KeyRange {
	r := ports.KeyRange{Start: c.drawKey("start")}
	if end := c.drawKey("end"); bytes.Compare(r.Start, end) < 0 {
		r.End = end
	}
	return r
}

// split splits a region at a key, if needed, and returns the index of the region that starts at the key.
func (c *fakeCluster) split(at []byte) int {
	i := slices.IndexFunc(c.regions, func(r ports.Region) bool { return r.Range.Contains(at) })
	if bytes.Equal(c.regions[i].Range.Start, at) {
		return i
	}
	left := c.regions[i]
	left.Epoch.Version++
	right := left
	c.lastID++
	right.ID, right.Leader = c.lastID, ports.PeerID(10*c.lastID)
	right.Peers = []ports.Peer{{ID: right.Leader, Store: 1}}
	left.Range.End, right.Range.Start = at, at
	c.regions[i] = left
	c.regions = slices.Insert(c.regions, i+1, right)
	return i + 1
}

// merge merges region i+1 into region i.
func (c *fakeCluster) merge(i int) {
	if i+1 < len(c.regions) {
		left, right := &c.regions[i], &c.regions[i+1]
		left.Range.End, left.Epoch.Version = right.Range.End, max(left.Epoch.Version, right.Epoch.Version)+1
		c.regions = slices.Delete(c.regions, i+1, i+2)
	}
}

func (c *fakeCluster) view() smtest.Regions {
	var v smtest.Regions
	for i := range c.regions {
		v = append(v, smtest.Entry(smtest.FormatRegion(&c.regions[i])))
	}
	return v
}

// run responds to a machine's effects in random order until it is done.
func (c *fakeCluster) run(m sm.Machine) {
	r := smtest.NewRunner(m)
	r.Env.Codec, r.Env.Regions, r.Env.Stores = key.Codec{Mode: key.Raw}, c.view(), smtest.Up(1)
	var waiting []sm.Effect
	feed := func(ev ports.Event) {
		r.Feed(ev)
		for _, e := range r.Effects {
			if e.Tok != (ports.Tok{}) {
				if e.Header != nil {
					hdr := *e.Header
					e.Header = &hdr
				}
				waiting = append(waiting, e)
			}
		}
	}
	feed(ports.Event{Kind: ports.EventStart})
	for !m.Done() {
		require.NotEmpty(c.t, waiting, "nothing is awaited: %s", m)
		i := rapid.IntRange(0, len(waiting)-1).Draw(c.t, "answer")
		e := waiting[i]
		waiting = slices.Delete(waiting, i, i+1)
		ev := ports.Event{Tok: e.Tok}
		switch e.Kind {
		case sm.EffectArm:
			ev.Kind, r.Now = ports.EventTimer, max(r.Now, e.At)
		case sm.EffectSend:
			c.respond(&e, &ev)
		default: // a region cache lookup
			ev.Kind, r.Env.Regions = ports.EventTell, c.view()
		}
		feed(ev)
	}
}

// respond fills in the response event for a request, and may inject a fault or a region change.
func (c *fakeCluster) respond(e *sm.Effect, ev *ports.Event) {
	ev.Kind = ports.EventReply
	if c.faultsLeft > 0 {
		c.faultsLeft--
		switch rapid.IntRange(0, 5).Draw(c.t, "change") {
		case 0, 1:
			c.split(c.drawKey("split"))
		case 2:
			c.merge(rapid.IntRange(0, len(c.regions)-1).Draw(c.t, "merge"))
		case 3:
			ev.Kind, ev.Cause = ports.EventUnsent, ports.Cause{Kind: ports.CauseConnection}
			return
		case 4:
			c.serve(e)
			ev.Kind, ev.Cause = ports.EventLost, ports.Cause{Kind: ports.CauseConnection}
			return
		}
	}
	ev.Reply = c.serve(e)
}

func (c *fakeCluster) serve(e *sm.Effect) ports.Reply {
	i := slices.IndexFunc(c.regions, func(r ports.Region) bool { return r.RegionVersion == e.Header.Region })
	if i < 0 {
		f := &ports.RegionFault{Kind: ports.FaultEpochNotMatch, Regions: slices.Clone(c.regions)}
		return &ports.RangeReply{ReplyHeader: ports.ReplyHeader{Fault: f}}
	}
	region := c.regions[i].Range
	if c.bounds != nil {
		require.True(c.t, covers(*c.bounds, region), "%v is sent to %v", c.bounds, region)
	}
	switch r := e.Request.(type) {
	case *ports.DeleteRangeRequest:
		c.cover(region, r.Range)
	case *ports.PrepareFlashbackToVersionRequest:
		c.cover(region, r.Range)
	case *ports.RawChecksumRequest:
		sum := &ports.RawChecksumReply{}
		for _, k := range c.cover(region, r.Ranges[0]) {
			sum.Checksum, sum.Pairs, sum.Bytes = sum.Checksum^1<<(k-'a'), sum.Pairs+1, sum.Bytes+uint64(k)
		}
		return sum
	case *ports.ScanLockRequest:
		return c.scan(c.cover(region, r.Range), int(r.Limit))
	case *ports.RawScanRequest:
		return &ports.RawScanReply{}
	case *ports.SplitRegionRequest:
		reply, first := &ports.SplitRegionReply{}, i
		for _, k := range r.Keys {
			require.True(c.t, region.Contains(k) && !bytes.Equal(region.Start, k), "%v is not split at %s", region, k)
			i = c.split(k)
		}
		reply.Regions = slices.Clone(c.regions[first : i+1])
		return reply
	default:
		c.t.Fatalf("unexpected request %T", r)
	}
	return &ports.RangeReply{Of: e.Request.Verb()}
}

// covers reports whether the range whole contains the range part.
func covers(whole, part ports.KeyRange) bool {
	return bytes.Compare(whole.Start, part.Start) <= 0 &&
		(len(whole.End) == 0 || len(part.End) > 0 && bytes.Compare(part.End, whole.End) <= 0)
}

// cover marks and returns the keys of a request's range, which must lie within the region.
func (c *fakeCluster) cover(region, asked ports.KeyRange) (keys []byte) {
	require.True(c.t, covers(region, asked), "%v is asked for %v", region, asked)
	for _, k := range []byte(letters) {
		if asked.Contains([]byte{k}) {
			c.covered[k] = true
			keys = append(keys, k)
		}
	}
	return keys
}

// scan returns the locks on keys. Like TiKV, it counts each shared lock separately and may end a page in the middle of
// a key's shared locks.
func (c *fakeCluster) scan(keys []byte, limit int) *ports.ScanLockReply {
	reply := &ports.ScanLockReply{}
	for _, k := range keys {
		n := min(c.locks[k], limit)
		limit -= n
		if l := (ports.Lock{Key: []byte{k}}); n > 0 {
			if c.locks[k] > 1 {
				l.Shared = make([]ports.Lock, n)
			}
			reply.Locks = append(reply.Locks, l)
		}
	}
	return reply
}

// Under splits and merges, a job covers exactly the keys of its range and counts each key once. With Whole set, it
// sends no request to a region that extends beyond the range.
func TestRangeJobMatchesModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		c := newFakeCluster(t)
		whole := c.drawRange()
		verbs := []ports.Verb{ports.VerbDeleteRange, ports.VerbRawChecksum, ports.VerbPrepareFlashbackToVersion}
		spec := admin.RangeSpec{
			Verb: rapid.SampledFrom(verbs).Draw(t, "verb"), Last: []byte{0xFF}, Bounds: whole,
			Regions: rapid.IntRange(0, 3).Draw(t, "regions"), Workers: rapid.IntRange(1, 3).Draw(t, "workers"),
			Patience: time.Hour, Deadline: ports.Never,
		}
		if spec.Whole = spec.Verb == ports.VerbPrepareFlashbackToVersion; spec.Whole {
			c.bounds = &whole
		}
		var sum admin.Checksum
		for rest := []ports.KeyRange{whole}; len(rest) > 0; {
			m := &admin.RangeJob{}
			spec.Range = rest[0]
			m.Init(spec)
			c.run(m)
			if outside, crossed := m.Outside(); crossed {
				require.False(t, covers(whole, outside))
				c.faultsLeft = 0
				c.split(whole.Start)
				if len(whole.End) > 0 {
					c.split(whole.End)
				}
			} else {
				require.False(t, m.Failure().Failed(), "%+v", m.Failure())
			}
			part := m.Checksum()
			sum.XOR, sum.Pairs, sum.Bytes = sum.XOR^part.XOR, sum.Pairs+part.Pairs, sum.Bytes+part.Bytes
			rest = append(m.Rest(), rest[1:]...)
		}
		var want admin.Checksum
		for _, k := range []byte(letters) {
			inside := whole.Contains([]byte{k})
			require.Equal(t, inside, c.covered[k], "%c of %v", k, whole)
			if inside && spec.Verb == ports.VerbRawChecksum {
				want.XOR, want.Pairs, want.Bytes = want.XOR^1<<(k-'a'), want.Pairs+1, want.Bytes+uint64(k)
			}
		}
		require.Equal(t, want, sum)
	})
}

// Paging through a range finds every lock once, with all its shared locks.
func TestInspectMatchesModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		c := newFakeCluster(t)
		limit := rapid.IntRange(2, 6).Draw(t, "limit")
		for _, k := range []byte(letters) {
			c.locks[k] = rapid.IntRange(0, limit).Draw(t, "transactions")
		}
		whole := c.drawRange()
		found := map[byte]int{}
		for rest, more := whole, true; more; {
			m := &admin.Inspect{}
			m.Init(admin.InspectSpec{
				Verb: ports.VerbScanLock, Range: rest, MaxTS: 9, Limit: limit, Deadline: ports.Instant(time.Hour),
			})
			c.run(m)
			require.False(t, m.Failure().Failed(), "%+v", m.Failure())
			for _, l := range m.Locks() {
				require.Zero(t, found[l.Key[0]])
				found[l.Key[0]] = max(len(l.Shared), 1)
			}
			rest, more = m.Rest()
		}
		for _, k := range []byte(letters) {
			if whole.Contains([]byte{k}) {
				require.Equal(t, c.locks[k], found[k], "%c", k)
			} else {
				require.Zero(t, found[k])
			}
		}
	})
}

// Split returns, for each key, a region that starts at the key.
func TestSplitMatchesModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		c := newFakeCluster(t)
		names := rapid.SliceOfNDistinct(rapid.SampledFrom([]byte(letters)), 1, 6, rapid.ID).Draw(t, "keys")
		slices.Sort(names)
		var keys [][]byte
		for _, k := range names {
			keys = append(keys, []byte{k})
		}
		m := &admin.Split{}
		m.Init(admin.SplitSpec{Keys: keys, Raw: true, Patience: time.Hour, Deadline: ports.Instant(time.Hour)})
		c.run(m)
		require.False(t, m.Failure().Failed(), "%+v", m.Failure())
		for i, r := range m.Regions() {
			require.Equal(t, string(keys[i]), string(r.Range.Start))
			require.LessOrEqual(t, r.ID, c.lastID)
		}
	})
}
