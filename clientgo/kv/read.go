package kv

import "strconv"

// ValueEntry is the result of a read under the build tag valueentry.
type ValueEntry struct {
	Value []byte
	// CommitTS is 0 without [WithReturnCommitTS], and for a transaction's own write.
	CommitTS uint64
}

// NewValueEntry returns a ValueEntry with these fields.
func NewValueEntry(value []byte, commitTS uint64) ValueEntry { return ValueEntry{value, commitTS} }

// IsValueEmpty reports whether the entry has no value.
func (e ValueEntry) IsValueEmpty() bool { return len(e.Value) == 0 }

// GetOrBatchGetOption is an option of Get and BatchGet under the build tag valueentry.
type GetOrBatchGetOption interface{ returnCommitTS() }

// The option types of Get and BatchGet.
type (
	GetOption      = GetOrBatchGetOption
	BatchGetOption = GetOrBatchGetOption
)

// WithReturnCommitTS makes a read fill in [ValueEntry.CommitTS]. It needs TiKV 8.5.6.
func WithReturnCommitTS() GetOrBatchGetOption { return withCommitTS{} }

type withCommitTS struct{}

func (withCommitTS) returnCommitTS() {}

// ReplicaReadType selects the replicas that serve reads.
type ReplicaReadType byte

// The replica policies.
const (
	ReplicaReadLeader ReplicaReadType = iota
	ReplicaReadFollower
	ReplicaReadMixed
	ReplicaReadLearner
	ReplicaReadPreferLeader
)

// String returns the name of the policy.
func (r ReplicaReadType) String() string {
	names := [...]string{
		ReplicaReadLeader: "leader", ReplicaReadFollower: "follower", ReplicaReadMixed: "mixed",
		ReplicaReadLearner: "learner", ReplicaReadPreferLeader: "prefer-leader",
	}
	if int(r) < len(names) {
		return names[r]
	}
	return "unknown-" + strconv.Itoa(int(r))
}

// IsFollowerRead reports whether a replica other than the leader may serve the read.
func (r ReplicaReadType) IsFollowerRead() bool { return r != ReplicaReadLeader }
