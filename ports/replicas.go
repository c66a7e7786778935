package ports

import "time"

// ReplicaPolicy selects the replicas of a region that serve reads.
type ReplicaPolicy uint8

// The replica read policies. Under every policy, a read falls back to the leader if no other replica can serve it.
const (
	// ReplicaLeader reads only from the leader. It is the default.
	ReplicaLeader ReplicaPolicy = iota
	// ReplicaFollower reads from any replica except the leader.
	ReplicaFollower
	// ReplicaMixed reads from any replica, including the leader.
	ReplicaMixed
	// ReplicaPreferLeader reads from the leader, unless its store is unresponsive or reports that it is slow or busy.
	ReplicaPreferLeader
	// ReplicaLearner reads from any learner, which is a non-voting replica.
	ReplicaLearner
	// ReplicaClosest reads from any replica, and prefers replicas in the client's zone.
	ReplicaClosest
)

// Replicas configures replica reads and stale reads. It is immutable.
type Replicas struct {
	Policy ReplicaPolicy
	// Stale enables stale reads: a replica serves its applied data without requesting a read index from the leader.
	Stale bool
	// StaleOn restricts stale reads to stores with these labels; other stores request a read index from the leader. An
	// empty list allows stale reads on all stores.
	StaleOn []Label
	// Labels selects the preferred stores. An empty list means no preference.
	Labels []Label
	// BusyThreshold is how long a read may be queued in a store if another replica can serve it. 0 means no limit.
	BusyThreshold time.Duration
	// AttemptTimeout is the timeout of an attempt while another replica is left to try. 0 selects the default.
	AttemptTimeout time.Duration
	// VotersOnly excludes learners.
	VotersOnly bool
	// TiFlash sends plans only to the replicas on TiFlash stores. Of the other fields only Labels applies to such plans,
	// and Policy must be ReplicaLeader.
	TiFlash bool
}
