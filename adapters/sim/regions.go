package sim

import (
	"time"

	"github.com/tikvx/tikvx/ports"
)

// The methods below change regions, their peers, the connections between stores, and disks. Package region implements
// them. The picture of a run does not mark the splits, merges, leader transfers and peer changes from these methods as
// faults.

// Split splits the region that contains key. The key is in PD's key space, and becomes the start of the upper part.
// Split returns false if key is already a region boundary.
func (w *World) Split(key []byte) bool {
	return w.kernel.OnRequest(func() bool { return w.regions.Split(key) })
}

// Transfer transfers a region's leadership to its peer on a store. It returns false if that peer does not exist, is
// already the leader or cannot lead, or if its store is down.
func (w *World) Transfer(id ports.RegionID, to ports.StoreID) bool {
	return w.kernel.OnRequest(func() bool { return w.regions.Transfer(id, to) })
}

// Merge starts to merge source into target, which takes two steps and some time. It returns false if the regions are
// not adjacent, are not on the same stores, or have another change in progress (store/fsm/peer.rs:
// check_merge_proposal).
func (w *World) Merge(source, target ports.RegionID) bool {
	return w.kernel.OnRequest(func() bool { return w.regions.Merge(source, target) })
}

// ChangePeers changes a region's membership. A single change applies at once, several changes enter joint consensus,
// and an empty list leaves joint consensus. ChangePeers returns false if the changes are invalid or not allowed in the
// region's current state.
func (w *World) ChangePeers(id ports.RegionID, changes ...PeerChange) bool {
	return w.kernel.OnRequest(func() bool { return w.regions.ChangePeers(id, changes...) })
}

// MovePeer moves a region's peer from one store to another. If from equals to, it replaces the peer with a new one. It
// returns false if from has no peer, the other store already has one, or another change is in progress.
func (w *World) MovePeer(id ports.RegionID, from, to ports.StoreID) bool {
	return w.kernel.OnRequest(func() bool { return w.regions.MovePeer(id, from, to) })
}

// Lag stops the peer on a store from applying entries for d. The peer still receives the leader's commit index, and
// serves stale reads from its old data. Lag returns false if the peer does not exist, is the leader, or already lags.
func (w *World) Lag(id ports.RegionID, on ports.StoreID, d time.Duration) bool {
	return w.regions.Lag(id, on, d)
}

// Sever cuts the connection between two stores until [World.Mend]. Clients and PD still reach both stores. A leader
// that loses its majority serves reads for the rest of its lease, then stops responding, and steps down after the
// election timeout. A follower that is cut off from its leader falls behind.
func (w *World) Sever(a, b ports.StoreID) { w.regions.Sever(a, b) }

// Mend restores the connection between two stores.
func (w *World) Mend(a, b ports.StoreID) { w.regions.Mend(a, b) }

// Isolate cuts the connections between a store and all other stores.
func (w *World) Isolate(id ports.StoreID) { w.regions.Isolate(id) }

// Rejoin restores a store's connections after [World.Isolate] or [World.Sever].
func (w *World) Rejoin(id ports.StoreID) { w.regions.Rejoin(id) }

// SetDisk sets a store's disk usage.
func (w *World) SetDisk(id ports.StoreID, usage DiskUsage) { w.regions.SetDisk(id, usage) }

// Recover recovers a region that has lost its majority, like pd-ctl unsafe remove-failed-stores. A surviving peer
// becomes the forced leader, and rejects all requests until the failed peers are removed. Recover returns false if the
// region has a majority or no surviving peer.
func (w *World) Recover(id ports.RegionID) bool { return w.regions.Recover(id) }

// RefreshBuckets makes a region's leader compute the region's buckets now and report them to PD later. It returns false
// if buckets are disabled ([Config.BucketKeys]) or the region has no working leader.
func (w *World) RefreshBuckets(id ports.RegionID) bool { return w.regions.RefreshBuckets(id) }

// Buckets returns a region's buckets according to its leader, or nil. PD may have older buckets. The result must not be
// modified.
func (w *World) Buckets(id ports.RegionID) *ports.Buckets { return w.regions.Buckets(id) }
