package admin_test

import (
	"bytes"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tikvx/tikvx/core/admin"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/support/coretest"
	"github.com/tikvx/tikvx/tests/support/ranges"
)

// adminCluster is the fake cluster around an administrative command. Its keys are letters, its regions split and merge
// at random, and responses may be lost.
type adminCluster struct {
	*coretest.Cluster
	// covered holds the keys that requests have covered. locks holds the number of transactions that lock each key.
	covered map[byte]bool
	locks   map[byte]int
	// bounds, if set, must contain every region that receives a request.
	bounds *ports.KeyRange
}

const letters = "abcdefghij"

func newAdminCluster(t *rapid.T) *adminCluster {
	c := &adminCluster{Cluster: coretest.NewCluster(t), covered: map[byte]bool{}, locks: map[byte]int{}}
	for range c.Draw(0, 5, "splits") {
		c.Split(c.drawKey("split"))
	}
	split := func(_ *coretest.Cluster, e *sm.Effect) ports.Event {
		c.Split(c.drawKey("split"))
		return c.Perform(e)
	}
	merge := func(_ *coretest.Cluster, e *sm.Effect) ports.Event {
		c.Merge(c.Draw(0, len(c.Regions)-1, "merge"))
		return c.Perform(e)
	}
	c.Serve, c.FaultsLeft = c.serve, c.Draw(0, 9, "faults")
	c.Faults = []coretest.Fault{split, split, merge, coretest.Unsent(), coretest.Lost(coretest.Executed), nil}
	return c
}

func (c *adminCluster) drawKey(label string) []byte { return []byte{letters[c.Draw(0, 9, label)]} }

// drawRange returns a random non-empty range.
func (c *adminCluster) drawRange() ports.KeyRange {
	space := ranges.Space{Keys: strings.Split(letters, "")}
	for _, r := range c.Regions[1:] {
		space.Boundaries = append(space.Boundaries, string(r.Range.Start))
	}
	return space.Draw(func(n int) int { return c.Draw(0, n-1, "range") })
}

func (c *adminCluster) serve(region ports.KeyRange, e *sm.Effect) ports.Reply {
	if c.bounds != nil {
		require.True(c.T, coretest.Covers(*c.bounds, region), "%v is sent to %v", c.bounds, region)
	}
	switch r := e.Request.(type) {
	case *ports.DeleteRangeRequest:
		c.cover(r.Range)
	case *ports.PrepareFlashbackToVersionRequest:
		c.cover(r.Range)
	case *ports.RawChecksumRequest:
		sum := &ports.RawChecksumReply{}
		for _, k := range c.cover(r.Ranges[0]) {
			sum.Checksum, sum.Pairs, sum.Bytes = sum.Checksum^1<<(k-'a'), sum.Pairs+1, sum.Bytes+uint64(k)
		}
		return sum
	case *ports.ScanLockRequest:
		return c.scan(c.cover(r.Range), int(r.Limit))
	case *ports.RawScanRequest:
		return &ports.RawScanReply{}
	case *ports.SplitRegionRequest:
		first, last := c.Split(region.Start), 0
		for _, k := range r.Keys {
			require.True(c.T, region.Contains(k) && !bytes.Equal(region.Start, k), "%v is not split at %s", region, k)
			last = c.Split(k)
		}
		return &ports.SplitRegionReply{Regions: slices.Clone(c.Regions[first : last+1])}
	default:
		c.T.Fatalf("unexpected request %T", r)
	}
	return &ports.RangeReply{Of: e.Request.Verb()}
}

// cover marks and returns the keys of a request's range.
func (c *adminCluster) cover(asked ports.KeyRange) (keys []byte) {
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
func (c *adminCluster) scan(keys []byte, limit int) *ports.ScanLockReply {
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
		c := newAdminCluster(t)
		whole := c.drawRange()
		verbs := []ports.Verb{ports.VerbDeleteRange, ports.VerbRawChecksum, ports.VerbPrepareFlashbackToVersion}
		spec := admin.RangeSpec{
			Verb: rapid.SampledFrom(verbs).Draw(t, "verb"), Bounds: whole,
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
			c.Run(m)
			if outside, crossed := m.Outside(); crossed {
				require.False(t, coretest.Covers(whole, outside))
				c.FaultsLeft = 0
				c.Split(whole.Start)
				if len(whole.End) > 0 {
					c.Split(whole.End)
				}
				c.RefreshCache()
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
		c := newAdminCluster(t)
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
			c.Run(m)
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
		c := newAdminCluster(t)
		names := rapid.SliceOfNDistinct(rapid.SampledFrom([]byte(letters)), 1, 6, rapid.ID).Draw(t, "keys")
		slices.Sort(names)
		var keys [][]byte
		for _, k := range names {
			keys = append(keys, []byte{k})
		}
		m := &admin.Split{}
		m.Init(admin.SplitSpec{Keys: keys, Raw: true, Patience: time.Hour, Deadline: ports.Instant(time.Hour)})
		c.Run(m)
		require.False(t, m.Failure().Failed(), "%+v", m.Failure())
		for i, r := range m.Regions() {
			require.Equal(t, string(keys[i]), string(r.Range.Start))
			require.LessOrEqual(t, r.ID, c.LastRegion())
		}
	})
}
