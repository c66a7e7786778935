package sim

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim/internal/kernel"
	"github.com/tikvx/tikvx/adapters/sim/internal/region"
	"github.com/tikvx/tikvx/adapters/sim/mvcc"
	"github.com/tikvx/tikvx/ports"
)

// bounds returns the bounds of raw regions: "|m|".
func bounds(w *World) string {
	text := "|"
	for _, r := range w.regions.Ordered {
		text += string(r.Range.End) + "|"
	}
	return text
}

// The epochs follow TiKV's apply.rs. exec_prepare_merge increments both parts of the epoch. exec_commit_merge sets the
// version to the greater version plus one.
func TestMergeUpdatesRangeAndEpochs(t *testing.T) {
	for _, up := range []bool{true, false} {
		s := newHarness(t, rawConfig(Boring{}, 0, "m"))
		source, target := s.w.regions.Ordered[0], s.w.regions.Ordered[1]
		if !up {
			source, target = target, source
		}
		source.Epoch, target.Epoch = ports.Epoch{ConfVer: 4, Version: 7}, ports.Epoch{ConfVer: 2, Version: 5}
		s.await(s.send(put("a", "1")))
		require.True(t, s.w.Merge(source.ID, target.ID))
		require.Equal(t, ports.Epoch{ConfVer: 5, Version: 8}, source.Epoch)
		require.Len(t, s.w.regions.Ordered, 2)

		before := target.RegionVersion
		s.w.Run(s.w.Now()+kernel.MergeTime, nil)
		require.Equal(t, "||", bounds(s.w))
		require.Equal(t, target, s.w.regions.Ordered[0])
		require.Equal(t, ports.Epoch{ConfVer: 2, Version: 9}, target.Epoch)
		require.EqualValues(t, 1, s.w.Counts()[FaultMerge])

		// A request for the source region gets RegionNotFound on every store.
		to, hdr := s.address(source, 0)
		require.Equal(t, ports.FaultRegionNotFound, s.regionErr(s.sendTo(to, &hdr, put("a", "2"))).Kind)
		to, hdr = s.address(source, source.Peers[1].Store)
		require.Equal(t, ports.FaultRegionNotFound, s.regionErr(s.sendTo(to, &hdr, put("a", "2"))).Kind)
		// A request with the target's old epoch gets an error with the merged region.
		to, hdr = s.address(target, 0)
		hdr.Region = before
		f := s.regionErr(s.sendTo(to, &hdr, put("a", "2")))
		require.Equal(t, ports.FaultEpochNotMatch, f.Kind)
		require.Equal(t, region.Described(target.Region), f.Regions[0])
		require.Equal(t, "1", s.rawValue("a"))
		s.drain()
		require.Len(t, s.w.pd.Known().All(), 1, "PD is up to date")
	}
}

func TestMergeChecksPreconditions(t *testing.T) {
	s := newHarness(t, rawConfig(Boring{}, 0, "f", "m"))
	a, b, c := s.w.regions.Ordered[0], s.w.regions.Ordered[1], s.w.regions.Ordered[2]
	require.False(t, s.w.Merge(a.ID, 99))
	require.False(t, s.w.Merge(99, a.ID))
	require.False(t, s.w.Merge(a.ID, a.ID))
	require.False(t, s.w.Merge(a.ID, c.ID), "no neighbours")
	peers := b.Peers
	b.Peers = append([]ports.Peer(nil), peers...)
	b.Peers[1].Role = ports.RoleLearner
	require.False(t, s.w.Merge(a.ID, b.ID), "a learner is no voter")
	b.Peers = peers[:2]
	require.False(t, s.w.Merge(a.ID, b.ID), "other stores")
	b.Peers = peers
	s.w.Hang(a.Peers[0].Store)
	require.False(t, s.w.Merge(a.ID, b.ID), "the leader hangs")
	s.w.Resume(a.Peers[0].Store)
	require.True(t, s.w.Merge(a.ID, b.ID))
	require.False(t, s.w.Merge(a.ID, b.ID), "merges already")
	require.False(t, s.w.Merge(b.ID, a.ID))
	require.False(t, s.w.Merge(c.ID, a.ID))
	require.False(t, s.w.Split([]byte("b")), "nothing but the merge")
}

// A merging region serves neither reads nor writes. Non-atomic raw writes fail only when they are proposed.
func TestMergingRegionRejectsRequests(t *testing.T) {
	for _, c := range []struct {
		req  ports.Request
		want ports.FaultKind
	}{
		{&ports.RawGetRequest{Key: []byte("a")}, ports.FaultReadIndexNotReady},
		{&ports.GetRequest{Key: []byte("a"), TS: 5}, ports.FaultReadIndexNotReady},
		{prewriteOf(10, "a", "a"), ports.FaultReadIndexNotReady},
		{put("a", "1"), ports.FaultProposalInMergingMode},
		{&ports.RawPutRequest{Key: []byte("a"), ForCAS: true}, ports.FaultReadIndexNotReady},
		{&ports.RawBatchPutRequest{}, ports.FaultProposalInMergingMode},
		{&ports.RawDeleteRequest{Key: []byte("a")}, ports.FaultProposalInMergingMode},
		{&ports.RawBatchDeleteRequest{}, ports.FaultProposalInMergingMode},
		{&ports.RawDeleteRangeRequest{}, ports.FaultProposalInMergingMode},
		{&ports.RawCompareAndSwapRequest{Key: []byte("a")}, ports.FaultReadIndexNotReady},
	} {
		s := newHarness(t, rawConfig(choiceMap{SiteMerge: {8}}, 0, "m"))
		source := s.w.regions.Ordered[0]
		old := s.send(c.req)
		require.True(t, s.w.Merge(source.ID, s.w.regions.Ordered[1].ID))
		require.Equal(t, ports.FaultEpochNotMatch, s.regionErr(old).Kind, "%T under the old epoch", c.req)
		require.Equal(t, c.want, s.regionErr(s.send(c.req)).Kind, "%T", c.req)
	}
}

// A merge is rolled back if the target's epoch has changed.
func TestMergeIsRolledBack(t *testing.T) {
	s := newHarness(t, rawConfig(Boring{}, 0, "m"))
	source := s.w.regions.Ordered[0]
	require.True(t, s.w.Merge(source.ID, s.w.regions.Ordered[1].ID))
	require.True(t, s.w.Split([]byte("t")))
	s.drain()
	require.Equal(t, "|m|t||", bounds(s.w))
	require.Equal(t, ports.Epoch{ConfVer: 2, Version: 3}, source.Epoch)
	require.Nil(t, s.await(s.send(put("a", "1"))).Reply.Region())
}

// A flashback does not change its region's epoch. If the merge went on, the merged region could get two of its locks.
func TestMergeIsRolledBackIfAFlashbackLocksItsTarget(t *testing.T) {
	s := newHarness(t, Config{Chooser: Boring{}, Splits: [][]byte{[]byte("m")}})
	target, source := s.w.regions.Ordered[0], s.w.regions.Ordered[1]
	old := s.write("a", "old")
	require.True(t, s.w.Merge(source.ID, target.ID))
	prepare := &ports.PrepareFlashbackToVersionRequest{StartTS: s.w.pd.Allocate(), Version: old}
	require.Equal(t, ports.FaultNone, errorKind(s.call(prepare)))
	require.NotNil(t, source.Merging)
	s.drain()
	require.Nil(t, source.Merging)
	require.Len(t, s.w.regions.Ordered, 2)
}

// Each step of a merge needs a live leader.
func TestMergeWaitsForLeaders(t *testing.T) {
	for _, rolled := range []bool{true, false} {
		s := newHarness(t, rawConfig(Boring{}, 0, "m"))
		source, target := s.w.regions.Ordered[0], s.w.regions.Ordered[1]
		require.True(t, s.w.Merge(source.ID, target.ID))
		if rolled {
			target.Epoch.Version++
			s.w.Hang(source.Peers[0].Store)
		} else {
			s.w.Hang(target.Peers[0].Store)
		}
		s.w.Run(s.w.Now()+20*kernel.MergeTime, nil)
		require.NotNil(t, source.Merging)
		s.drain()
		require.Equal(t, rolled, source.Merging == nil)
		require.Equal(t, rolled, bounds(s.w) == "|m||")
	}
}

// A source region with pessimistic locks first applies the writes that it has accepted. Meanwhile it serves reads but
// rejects new writes.
func TestMergeFenceRejectsOnlyWrites(t *testing.T) {
	s := newHarness(t, Config{Chooser: choiceMap{SiteMerge: {8}, SiteElection: {7}}, Splits: [][]byte{[]byte("m")}})
	source := s.w.regions.Ordered[0]
	s.w.engine.PutLock([]byte("z"), mvcc.Lock{Kind: ports.KindPessimisticLock, Primary: []byte("z"), StartTS: 5})
	require.False(t, s.w.engine.Pessimistic(source.Extent()), "it is in the other region")
	s.w.engine.PutLock([]byte("b"), mvcc.Lock{Kind: ports.KindPessimisticLock, Primary: []byte("b"), StartTS: 5})
	require.True(t, s.w.Merge(source.ID, s.w.regions.Ordered[1].ID))
	require.Equal(t, ports.FaultProposalInMergingMode, s.regionErr(s.send(prewriteOf(10, "a", "a"))).Kind)
	require.Nil(t, s.await(s.send(&ports.GetRequest{Key: []byte("a"), TS: 5})).Reply.Region())
	s.w.Hang(source.Peers[0].Store)
	s.w.Run(s.w.Now()+kernel.MergeTime<<8, nil)
	require.False(t, source.Merging.Prepared, "no leader")
	s.drain()
	require.Equal(t, "||", bounds(s.w))
}

// The target's leader does not know the source's max_ts. That leader rejects async commit until it has fetched a new
// timestamp.
func TestMergeSyncsMaxTS(t *testing.T) {
	s := newHarness(t, Config{Chooser: choiceMap{SiteDelay: {0}}, Splits: [][]byte{[]byte("m")}})
	source, target := s.w.regions.Ordered[0], s.w.regions.Ordered[1]
	require.True(t, s.w.Merge(source.ID, target.ID))
	s.w.Run(s.w.Now()+kernel.MergeTime, nil)
	require.Greater(t, target.Synced, s.w.Now())
	require.GreaterOrEqual(t, s.w.MaxTS(target.Peers[0].Store), s.w.pd.Last())
}

func TestMergeIsInjected(t *testing.T) {
	for _, c := range []struct {
		chooser choiceMap
		want    string
	}{
		{choiceMap{SiteDisturb: {1}}, "|m||"},
		{choiceMap{SiteDisturb: {1}, SiteVictim: {1}}, "|f||"},
		{choiceMap{SiteDisturb: {1}, SiteVictim: {1}, SiteCandidate: {1}}, "|m||"},
		{choiceMap{SiteDisturb: {1}, SiteVictim: {2}}, "|f||"},
	} {
		s := newHarness(t, rawConfig(c.chooser, FaultsOf(FaultMerge), "f", "m"))
		s.w.Run(s.w.Now().Add(100*time.Millisecond), nil)
		require.Equal(t, c.want, bounds(s.w))
	}
	s := newHarness(t, rawConfig(Boring{}, 0))
	s.w.inject(FaultMerge, target{})
	require.Equal(t, "||", bounds(s.w), "a single region has no neighbour")
}

func TestScriptMerges(t *testing.T) {
	s := newHarness(t, Config{Chooser: Boring{}, Splits: [][]byte{[]byte("m")}})
	require.NoError(t, s.w.Script("merge verb=Prewrite"))
	require.Nil(t, s.await(s.send(prewriteOf(10, "a", "a"))).Reply.Region(), "it has taken effect")
	s.drain()
	require.Len(t, s.w.Regions(), 1)
}

// PD moves two regions' peers to the same stores before it merges them.
func TestMergeAlignsPeersFirst(t *testing.T) {
	s := newHarness(t, Config{Chooser: Boring{}, RawKeys: true, Stores: 5, Splits: [][]byte{[]byte("m")}})
	s.w.regions.Ordered[1].Peers[0].Store = 5 // the regions are now on stores 1, 2, 3 and 5, 3, 4
	for range 2 {
		s.w.inject(FaultMerge, target{})
		s.drain()
		require.Len(t, s.w.regions.Ordered, 2)
	}
	require.True(t, region.SameStores(s.w.regions.Ordered[0].Peers, s.w.regions.Ordered[1].Peers))
	s.w.inject(FaultMerge, target{})
	s.drain()
	require.Len(t, s.w.regions.Ordered, 1)
}
