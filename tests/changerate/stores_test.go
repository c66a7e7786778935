package changerate

import (
	"bytes"
	"context"
	"encoding/hex"
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// model describes stores that commit 200-byte pairs, evenly spread over the regions.
type model struct {
	stores, regions int
	// rate is the number of changes a second, before it is divided by scale.
	rate int64
}

const (
	scale = 64
	// tick is the period in which the stores commit, scan and send.
	tick = 50 * time.Millisecond
	// A store runs scanSlots scans in turns. Each takes scanTime, and rowTime for each row. All scans together deliver at
	// most linkRate rows a second, in messages of messageRows.
	scanSlots         = 6
	scanTime, rowTime = 5 * time.Millisecond, 3 * time.Microsecond
	linkRate          = 1_000_000
	messageRows       = 1024 / scale
	// Commit j goes to the region j*stride modulo the number of regions.
	stride = 6181
)

// cluster is a simulated cluster whose change feeds follow a model.
type cluster struct {
	*sim.WallClient
	model
	db *app.Client
	// origin is PD's time in milliseconds at the instant began.
	began  time.Time
	origin int64
	// digits is the text of keys and values. index maps a region's ID to its number, and first has its first commit.
	digits []byte
	index  map[ports.RegionID]int
	first  []int64

	// onPlace, if set, is called by each goroutine that passes a place.
	onPlace atomic.Pointer[func(place)]
	// hasSegment is set from the publication of a segment until its writer has passed afterSegment.
	hasSegment atomic.Bool

	mu    sync.Mutex
	feeds []*feed
	// next is the number of the next commit. rows counts the rows of all feeds, and inTransit the scanned rows that the
	// network has yet to carry.
	next, rows, inTransit int64
}

// place is where a goroutine can be measured. At the first two it can also be delayed.
type place int

const (
	// inWatch is the wait of a watch's caller for the next batch, after it has sorted or processed the previous one.
	inWatch place = iota
	afterSegment
	inMachine
	inStores
)

func (c *cluster) pass(at place) {
	if f := c.onPlace.Load(); f != nil {
		(*f)(at)
	}
}

// Now implements [ports.Timers]. It recognizes the places at which a goroutine holds no mutex.
func (c *cluster) Now() ports.Instant {
	switch {
	case c.onPlace.Load() == nil:
	case isCalledBy("(*watcher).next", 3):
		c.pass(inWatch)
	case c.hasSegment.Load() && isCalledBy("(*follower).cut", 32):
		c.hasSegment.Store(false)
		c.pass(afterSegment)
	}
	return c.WallClient.Now()
}

// isCalledBy reports whether a function is among the nearest callers of the caller.
func isCalledBy(function string, depth int) bool {
	var callers [32]uintptr
	return slices.ContainsFunc(callers[:runtime.Callers(3, callers[:depth])], func(pc uintptr) bool {
		return strings.HasSuffix(runtime.FuncForPC(pc-1).Name(), function)
	})
}

var allKeys = app.PrefixRange([]byte("k/"))

// open starts the cluster in a synctest bubble. It ends with the test.
func (m model) open(t *testing.T) *cluster {
	cfg := sim.Config{Stores: m.stores}
	for i := 1; i < m.regions; i++ {
		cfg.Splits = append(cfg.Splits, fmt.Appendf(nil, "k/%05d/", i))
	}
	world, err := sim.New(cfg)
	require.NoError(t, err)
	c := &cluster{model: m, index: map[ports.RegionID]int{}, first: make([]int64, m.regions)}
	regions := world.Regions()
	slices.SortFunc(regions, func(a, b ports.Region) int { return bytes.Compare(a.Range.Start, b.Range.Start) })
	for i, r := range regions {
		c.index[r.ID] = i
		c.first[i*stride%m.regions] = int64(i)
	}
	random := make([]byte, 1<<20)
	_, _ = rand.NewChaCha8([32]byte{}).Read(random) // it never fails
	c.digits = hex.AppendEncode(nil, random)
	wall := sim.NewWall(world)
	c.WallClient = wall.Client("backup")
	c.db, err = app.New(app.Ports{Network: c, Oracle: c, Placement: c, Timers: c, Close: wall.Close})
	require.NoError(t, err)
	now, err := c.db.Timestamp(t.Context())
	require.NoError(t, err)
	c.began, c.origin = time.Now(), now.Physical()
	var stores sync.WaitGroup
	stores.Go(func() {
		for n := 0; t.Context().Err() == nil; n++ {
			time.Sleep(tick)
			c.pass(inStores)
			c.step(n)
		}
	})
	t.Cleanup(func() {
		stores.Wait()
		require.NoError(t, c.db.Close(context.Background()))
	})
	return c
}

func (c *cluster) now() ports.Timestamp {
	return ports.ComposeTimestamp(c.origin+time.Since(c.began).Milliseconds(), 0)
}

func (c *cluster) age(ts ports.Timestamp) time.Duration { return c.now().Time().Sub(ts.Time()) }

func (c *cluster) commitTS(j int64) ports.Timestamp {
	return ports.ComposeTimestamp(c.origin+j*1000*scale/c.rate, 2+j%100_000*2)
}

// before returns the number of a commit shortly before ts.
func (c *cluster) before(ts ports.Timestamp) int64 {
	return max((ts.Physical()-1-c.origin)*c.rate/1000/scale-1, 0)
}

// count returns the number of commits in (from, to].
func (c *cluster) count(from, to ports.Timestamp) (n int64) {
	for j := c.before(from); c.commitTS(j).Physical() <= to.Physical(); j++ {
		if ts := c.commitTS(j); from < ts && ts <= to {
			n++
		}
	}
	return n
}

func (c *cluster) sentRows() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.rows
}

// row returns commit j, and counts it as sent.
func (c *cluster) row(j int64, region int) ports.FeedRow {
	c.rows++
	key := append(make([]byte, 0, 20), "k/00000/"...)
	for n := 6; region > 0; n, region = n-1, region/10 {
		key[n] += byte(region % 10)
	}
	key = append(key, c.digits[uint64(j)*0x9e3779b97f4a7c15>>44:][:12]...)
	value, ts := c.digits[j*180%int64(len(c.digits)-180):][:180], c.commitTS(j)
	return ports.FeedRow{Kind: ports.RowCommitted, Key: key, Value: value, StartTS: ts - 1, CommitTS: ts}
}

// step performs the work of tick n.
func (c *cluster) step(n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.feeds = slices.DeleteFunc(c.feeds, func(f *feed) bool { return f.ended })
	now := c.now()
	for ; c.commitTS(c.next).Physical() <= now.Physical(); c.next++ {
		region := int(c.next * stride % int64(c.regions))
		for _, f := range c.feeds {
			if id, ok := f.live[region]; ok {
				f.queue = append(f.queue, ports.FeedEvent{FeedID: id, Rows: []ports.FeedRow{c.row(c.next, region)}})
			}
		}
	}
	const link, perSecond = linkRate * int64(tick) / int64(time.Second) / scale, int(time.Second / tick)
	c.inTransit = max(c.inTransit-link, 0)
	for i := range c.feeds {
		f := c.feeds[(i+n)%len(c.feeds)]
		f.budget = min(f.budget, 0) + scanSlots*tick
		for len(f.scans) > 0 && f.budget > 0 && c.inTransit < link && (f.sink != nil || len(f.queue) == 0) {
			rows := c.scan(f)
			f.budget -= time.Duration(rows*scale) * rowTime
			c.inTransit += rows
		}
		if n%perSecond == int(f.store)*perSecond/c.stores%perSecond {
			for _, id := range f.live {
				f.queue = append(f.queue, ports.FeedEvent{FeedID: id, Kind: ports.FeedResolved, Resolved: now})
			}
		}
		f.deliver()
	}
}

// scan queues the next message of a feed's first scan, and returns the number of its commits. An unfinished scan then
// waits for the others that are running.
func (c *cluster) scan(f *feed) int64 {
	s := f.scans[0]
	region, step := c.index[s.Region], int64(c.regions)
	if s.next == 0 {
		s.next = c.before(s.checkpoint)/step*step + c.first[region]
	}
	var rows []ports.FeedRow
	for ; s.next < c.next && len(rows) < messageRows; s.next += step {
		if c.commitTS(s.next) > s.checkpoint {
			rows = append(rows, c.row(s.next, region))
		}
	}
	commits := int64(len(rows))
	if s.next < c.next {
		last := copy(f.scans, f.scans[1:min(scanSlots, len(f.scans))])
		f.scans[last] = s
	} else {
		f.scans = f.scans[1:]
		rows = append(rows, ports.FeedRow{Kind: ports.RowInitialized})
		f.live[region] = s.FeedID
		f.budget -= scanTime
	}
	f.queue = append(f.queue, ports.FeedEvent{FeedID: s.FeedID, Rows: rows})
	return commits
}
