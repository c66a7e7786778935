package ports

import "time"

// ReplicaPolicy says which replicas of a region serve reads.
type ReplicaPolicy uint8

// The policies. Whatever the policy is, the leader serves what the others cannot.
const (
	// ReplicaLeader is the leader alone, the default.
	ReplicaLeader ReplicaPolicy = iota
	// ReplicaFollower is any replica but the leader.
	ReplicaFollower
	// ReplicaMixed is any replica, the leader among them.
	ReplicaMixed
	// ReplicaPreferLeader is the leader, unless its store is slow or busy by its own account, or does not answer.
	ReplicaPreferLeader
	// ReplicaLearner is any learner: a replica that has no vote.
	ReplicaLearner
	// ReplicaClosest is any replica, those in the zone of the client before others.
	ReplicaClosest
)

// Replicas say which replicas of a region serve reads, and how. Immutable.
type Replicas struct {
	Policy ReplicaPolicy
	// Stale reads are served from what a replica has applied, without a question to the leader.
	Stale bool
	// StaleOn are the labels of the stores that are asked for stale reads, none if all are. The others ask the leader.
	StaleOn []Label
	// Labels are those of the stores that are asked before others; none if all stores are alike.
	Labels []Label
	// BusyThreshold is how long a read may wait in the queue of a store while another one can serve it; 0 is no limit.
	BusyThreshold time.Duration
}
