package sim_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/internal/network"
	"github.com/tikvx/tikvx/adapters/sim/mvcc"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/ports/porttest"
)

// feedRig returns the parts of a fixture that do not depend on the host. do gives access to the world.
func feedRig(do func(func(*sim.World))) (rig *porttest.FeedRig) {
	do(func(w *sim.World) {
		r := w.Regions()[0]
		w.Occupy("foreign:1")
		rig = &porttest.FeedRig{
			Endpoint: endpoint(w, 1), Follower: endpoint(w, 2), Unserved: endpoint(w, 4),
			Nowhere: ports.Endpoint{Store: 9, Address: "nowhere:1"}, Foreign: ports.Endpoint{Store: 8, Address: "foreign:1"},
			Header: ports.Header{Region: r.RegionVersion, Peer: r.Peers[0]},
			Split:  func() { do(func(w *sim.World) { w.Split(w.Boundary([]byte("a"))) }) },
			Crash:  func() { do(func(w *sim.World) { w.Crash(1) }) },
		}
	})
	return rig
}

func TestFeeder(t *testing.T) {
	porttest.Feeder(t, func(t *testing.T) *porttest.FeedRig {
		w, c := oneClient(t, sim.Config{TiFlash: 1})
		r := feedRig(func(f func(*sim.World)) { f(w) })
		r.Host, r.Network, r.Oracle, r.Close = porttest.Host{Clock: c, Step: w.Step}, c, c, c.Close
		return r
	})
}

func TestWallFeeder(t *testing.T) {
	porttest.Feeder(t, func(t *testing.T) *porttest.FeedRig {
		w, err := sim.New(sim.Config{TiFlash: 1, FeedInterval: 10 * time.Millisecond})
		require.NoError(t, err)
		wall := sim.NewWall(w)
		t.Cleanup(wall.Close)
		c, r := wall.Client("client"), feedRig(wall.Do)
		r.Host, r.Network, r.Oracle, r.Close = porttest.Host{Clock: c}, c, c, c.Close
		return r
	})
}

// feedTest is a feed from store 1 that is read all the time, unless paused is set. Writes go straight to the engine.
type feedTest struct {
	*sim.World
	client *sim.Client
	feed   ports.Feed
	paused bool
	// events describes the rows and errors. resolved is the last resolved timestamp.
	events   []string
	resolved ports.Timestamp
}

func newFeedTest(t *testing.T, config sim.Config) *feedTest {
	w, c := oneClient(t, config)
	f := &feedTest{World: w, client: c, feed: c.OpenFeed(endpoint(w, 1))}
	f.feed.More(ports.Tok{}, f)
	return f
}

// Post implements [ports.Sink].
func (f *feedTest) Post(ev ports.Event) {
	reply, ok := ev.Reply.(*ports.FeedReply)
	if !ok {
		f.events = append(f.events, "ended")
		return
	}
	for _, e := range reply.Events {
		switch {
		case e.Kind == ports.FeedResolved:
			f.resolved = e.Resolved
		case e.Fault != nil:
			f.events = append(f.events, map[ports.FaultKind]string{
				ports.FaultNotLeader: "not leader", ports.FaultEpochNotMatch: "epoch", ports.FaultRegionNotFound: "not found",
			}[e.Fault.Kind])
		case e.Kind != ports.FeedRows:
			f.events = append(f.events, e.Kind.String())
		}
		for _, r := range e.Rows {
			f.events = append(f.events, strings.TrimSpace(fmt.Sprintf("%s %s %.3s", r.Kind, r.Key, r.Value)))
		}
	}
	if !f.paused {
		f.feed.More(ports.Tok{}, f)
	}
}

// register registers the whole first region.
func (f *feedTest) register(request uint64) {
	r := f.Regions()[0]
	f.feed.Register(&ports.FeedRegistration{Request: request, Region: r.ID, Epoch: r.Epoch})
}

// after runs the world for d, and returns the new events.
func (f *feedTest) after(d time.Duration) string {
	f.Run(f.Now().Add(d), nil)
	text := strings.Join(f.events, ", ")
	f.events = nil
	return text
}

func following(t *testing.T, config sim.Config) *feedTest {
	f := newFeedTest(t, config)
	f.register(1)
	require.Equal(t, "initialized", f.after(time.Second))
	return f
}

func putOf(key, value string) []ports.Mutation {
	return []ports.Mutation{{Kind: ports.KindPut, Key: []byte(key), Value: []byte(value)}}
}

func (f *feedTest) prewrite(key, value string, onePC bool) ports.Timestamp {
	q := &ports.PrewriteRequest{Mutations: putOf(key, value), Primary: []byte(key), StartTS: f.Reserve(2) - 1}
	q.TryOnePC = onePC
	f.Engine().Prewrite(q, &ports.PrewriteReply{})
	return q.StartTS
}

func (f *feedTest) commit(key string, start ports.Timestamp) {
	q := &ports.CommitRequest{Keys: [][]byte{[]byte(key)}, StartTS: start, CommitTS: f.Reserve(1)}
	f.Engine().Commit(q, &ports.CommitReply{})
}

func (f *feedTest) submit(req ports.Request) {
	r := f.Regions()[0]
	f.client.Submit(endpoint(f.World, 1), &ports.Header{Region: r.RegionVersion, Peer: r.Peers[0]}, req, ports.Never,
		ports.Tok{}, network.InlineSink(func(ports.Event) {}))
}

func TestLiveRowsMixWithTheScan(t *testing.T) {
	seen := map[string]bool{}
	for delay := time.Duration(0); delay < 200*time.Microsecond; delay += 10 * time.Microsecond {
		f := newFeedTest(t, sim.Config{Chooser: sim.Boring{}})
		start := f.prewrite("a", "1", false)
		f.register(1)
		f.After(f.Now().Add(delay), func() { f.commit("a", start) })
		seen[f.after(time.Second)] = true
	}
	require.Equal(t, map[string]bool{
		"committed a 1, initialized": true, "commit a 1, committed a 1, initialized": true,
		"commit a 1, prewrite a 1, initialized": true, "prewrite a 1, initialized, commit a 1": true,
	}, seen)
}

func TestPrewritesComeAgainIfTheyHaveTheirValue(t *testing.T) {
	f, long := following(t, sim.Config{}), strings.Repeat("l", 256)
	start := f.Reserve(1)
	for i, value := range []string{"1", long, long} {
		f.Engine().Flush(&ports.FlushRequest{
			Mutations: putOf("a", value), Primary: []byte("a"), StartTS: start, Generation: uint64(i + 1),
		}, &ports.FlushReply{})
		f.submit(&ports.TxnHeartBeatRequest{Primary: []byte("a"), StartTS: start, AdviseLockTTL: uint64(i + 1)})
		require.Equal(t, []string{"prewrite a 1, prewrite a 1", "prewrite a lll"}[min(i, 1)], f.after(time.Second))
	}
	require.Equal(t, start, f.resolved, "a pipelined transaction holds the feed at its start_ts")
}

func TestResolvedTimestampRaisesMaxTSAndNeedsPD(t *testing.T) {
	f := following(t, sim.Config{})
	f.after(time.Second)
	first := f.resolved
	require.NotZero(t, first)
	require.GreaterOrEqual(t, f.MaxTS(1), first)
	f.after(time.Millisecond)
	first, f.resolved = f.resolved, 0
	f.SilencePD(time.Minute)
	f.after(5 * time.Second)
	require.Equal(t, first, f.resolved)
}

func TestRegionChangesEndAFeed(t *testing.T) {
	for _, c := range []struct {
		change func(*feedTest, []ports.Region)
		want   string
	}{
		{func(f *feedTest, r []ports.Region) { f.Transfer(r[0].ID, 2) }, "not leader"},
		{func(f *feedTest, r []ports.Region) { f.Merge(r[0].ID, r[1].ID) }, "epoch"},
		{func(f *feedTest, r []ports.Region) { f.Merge(r[1].ID, r[0].ID) }, "epoch"},
		{func(f *feedTest, _ []ports.Region) { f.Isolate(1) }, "not leader"},
		{func(f *feedTest, r []ports.Region) { f.Transfer(r[1].ID, 3) }, ""},
	} {
		f := following(t, sim.Config{Splits: [][]byte{[]byte("m")}})
		c.change(f, f.Regions())
		require.Equal(t, c.want, f.after(5*time.Second))
	}
}

func TestFeedOfAnUnreachableStoreIsSilent(t *testing.T) {
	f := following(t, sim.Config{})
	f.Disconnect(f.client, 1, sim.BothWays, 10*time.Second)
	f.submit(&ports.GetRequest{Key: []byte("a")})
	f.prewrite("a", "1", true)
	require.Empty(t, f.after(9*time.Second))
	require.Equal(t, "committed a 1", f.after(2500*time.Millisecond))
	f.Hang(1)
	before := f.resolved
	require.Empty(t, f.after(time.Minute))
	require.Equal(t, before, f.resolved)
	f.Resume(1)
	require.Equal(t, "not leader", f.after(time.Second))
}

func TestUnreadFeedIsCongested(t *testing.T) {
	f := following(t, sim.Config{FeedMemory: 1000})
	f.paused = true
	f.after(time.Second)
	for _, key := range []string{"a", "b", "c"} {
		f.prewrite(key, strings.Repeat("v", 600), true)
	}
	f.paused = false
	f.feed.More(ports.Tok{}, f)
	require.Equal(t, "committed a vvv, committed b vvv, congested", f.after(time.Second))
}

func TestFeedTakesSomeKeysForRawKeys(t *testing.T) {
	f := following(t, sim.Config{})
	start := f.prewrite("receipt/zero", "1\x00", true)
	require.Empty(t, f.after(2*time.Second))
	require.Greater(t, f.resolved, start+1)
	f.prewrite("receipt/one", "1", true)
	require.Equal(t, "not found", f.after(time.Second))
	f.register(2)
	require.Equal(t, "committed receipt/one 1, committed receipt/zero 1\x00, initialized", f.after(time.Second))
}

func TestShortRawKeyInAWatchedRegionIsAViolation(t *testing.T) {
	f, violations := following(t, sim.Config{}), 0
	f.OnViolation(func(sim.Violation) { violations++ })
	f.submit(&ports.RawPutRequest{Key: []byte("12345678")})
	require.Equal(t, "unknown", f.after(time.Second))
	require.Zero(t, violations)
	f.submit(&ports.RawPutRequest{Key: []byte("1234567")})
	f.after(time.Second)
	require.Equal(t, 1, violations)
	f.feed.Cancel()
	f.submit(&ports.RawPutRequest{Key: []byte("1234567")})
	f.after(5 * time.Second)
	require.Equal(t, 1, violations)
	require.Equal(t, ports.Never, f.Next(), "a store without feeds has nothing to do")
}

// registerRange registers a part of the first region.
func (f *feedTest) registerRange(request uint64, start, end string) {
	r := f.Regions()[0]
	f.feed.Register(&ports.FeedRegistration{
		Request: request, Region: r.ID, Epoch: r.Epoch,
		Range: ports.KeyRange{Start: mvcc.AppendEncoded(nil, []byte(start)), End: mvcc.AppendEncoded(nil, []byte(end))},
	})
}

func TestFatalRegistrationsAreViolations(t *testing.T) {
	for bounds, want := range map[[2]string][]string{
		{"\x00", "\x00"}: nil,
		{"b", "a"}:       {"the range begins above its end"},
		{"", ""}: {
			"the range ends at the empty key", "a registration's count of the transaction's locks becomes negative",
		},
	} {
		f := newFeedTest(t, sim.Config{})
		var reasons []string
		f.OnViolation(func(v sim.Violation) { reasons = append(reasons, v.Reason) })
		start := f.prewrite("k", "1", false)
		f.registerRange(1, bounds[0], bounds[1])
		f.after(3 * time.Second)
		f.submit(&ports.BatchRollbackRequest{Keys: [][]byte{[]byte("k")}, StartTS: start})
		f.after(time.Second)
		require.Equal(t, want, reasons, "%q", bounds)
	}
}

// The first registration of a region with 10,000 locks takes 10 ms to collect them.
func TestReplacingALockDuringTheFirstRegistrationIsAViolation(t *testing.T) {
	for delay, want := range map[time.Duration]int{3 * time.Millisecond: 1, time.Second: 0} {
		f, violations := newFeedTest(t, sim.Config{}), 0
		f.OnViolation(func(sim.Violation) { violations++ })
		for i := range 10_000 {
			f.prewrite(fmt.Sprint("k", i), "1", false)
		}
		f.register(1)
		f.after(delay)
		f.Engine().DeleteRange(ports.KeyRange{Start: []byte("k0"), End: []byte("k1")}, mvcc.Extent{})
		f.submit(&ports.PrewriteRequest{Mutations: putOf("k0", "2"), Primary: []byte("k0"), StartTS: f.Reserve(1)})
		f.after(time.Second)
		require.Equal(t, want, violations, "after %v", delay)
	}
}

func TestFeedMissesGCAndRangeDeletions(t *testing.T) {
	f := following(t, sim.Config{})
	f.prewrite("a", "1", true)
	f.prewrite("a", "2", true)
	start := f.prewrite("b", "3", false)
	f.after(time.Second)
	f.Engine().Collect(mvcc.Extent{}, start, true)
	f.submit(&ports.DeleteRangeRequest{Range: ports.KeyRange{Start: []byte("b"), End: []byte("c")}})
	require.Empty(t, f.after(5*time.Second))
	require.Equal(t, start, f.resolved, "the deleted lock still counts")
	f.register(2)
	require.Equal(t, "committed a 2, initialized", f.after(time.Second))
}

func TestFeedSettingsAreChecked(t *testing.T) {
	for _, config := range []sim.Config{{FeedInterval: -1}, {FeedInterval: 1}, {FeedMemory: -1}} {
		_, err := sim.New(config)
		require.ErrorIs(t, err, sim.ErrConfig)
	}
}
