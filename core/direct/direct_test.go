package direct

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/core/route"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/support/smtest"
)

func TestMachinesCanBeClonedAndFingerprinted(t *testing.T) {
	k := []byte("k")
	call := Call{spec: CallSpec{Key: k, Request: ports.OpaqueRequest{Data: k}}}
	smtest.Contract(t, &call)
	smtest.Contract(t, &StoreCall{spec: StoreSpec{Data: k}, store: &sm.Store{}})
	smtest.Contract(t, &Locate{spec: LocateSpec{Ranges: []ports.KeyRange{{Start: k}}, From: k}})
	smtest.Contract(t, &Forget{regions: []route.RegionAt{{Key: k}}})
	smtest.Contract(t, &Resolve{locks: []ports.Lock{{Key: k}}})
	smtest.Contract(t, &Survey{calls: make([]StoreCall, 2)})
}

func TestMethodNeedsFullName(t *testing.T) {
	require.Empty(t, CheckMethod("/import_sstpb.ImportSST/SwitchMode"))
	for _, name := range []string{
		"", "KvGet", "/KvGet", "tikvpb.Tikv/KvGet", "/tikvpb.Tikv/", "//KvGet", "/tikvpb.Tikv/KvGet/", "/a/b c", "/a/b?c",
		"/tikvpb.Tikv/BatchCommands",
	} {
		require.NotEmpty(t, CheckMethod(name), name)
	}
}

// on returns a region with learners on stores. The ID of a peer is that of its store.
func on(stores ...ports.StoreID) *ports.Region {
	r := &ports.Region{Peers: []ports.Peer{{ID: 9, Store: 9}}}
	for _, id := range stores {
		r.Peers = append(r.Peers, ports.Peer{ID: ports.PeerID(id), Store: id, Role: ports.RoleLearner})
	}
	return r
}

func TestDivideBalancesAroundRegionsWithoutChoice(t *testing.T) {
	regions := []*ports.Region{on(1, 2), on(1, 2), on(1), on(1), on(3), on()}
	require.Equal(t, []ports.StoreID{1, 2, 3}, Learners(regions))
	require.Equal(t, []int{1, 1, 0, 0, -1, -1}, Divide(regions, []ports.Store{{ID: 1}, {ID: 2}}, nil))
}

func TestDividePrefersPeersThatAreUpToDateToLabels(t *testing.T) {
	near := []ports.Label{{Key: "zone", Value: "a"}}
	pending, down, only := on(1, 2), on(1, 2), on(2)
	pending.Peers[2].Pending, down.Down, only.Peers[1].Pending = true, []ports.PeerID{2}, true
	regions := []*ports.Region{on(1, 2), on(1, 2), on(1, 2), pending, down, only}
	require.Equal(t, []int{1, 1, 1, 0, 0, 1}, Divide(regions, []ports.Store{{ID: 1}, {ID: 2, Labels: near}}, near))
}
