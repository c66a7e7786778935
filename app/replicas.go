package app

import (
	"slices"
	"strings"
	"time"

	"github.com/tikvx/tikvx/ports"
)

// ReplicaPolicy selects the replicas of a region that serve reads; see [ReplicaRead].
type ReplicaPolicy = ports.ReplicaPolicy

// The policies of [ReplicaRead].
const (
	// Leader reads only from the leader. It is the default.
	Leader = ports.ReplicaLeader
	// Follower reads from any replica except the leader, which leaves the leader more capacity for writes.
	Follower = ports.ReplicaFollower
	// Mixed reads from any replica, including the leader, so that all stores share the load.
	Mixed = ports.ReplicaMixed
	// PreferLeader reads from the leader, unless its store is slow, busy or unresponsive.
	PreferLeader = ports.ReplicaPreferLeader
	// Learner reads from any learner: a non-voting replica that serves, for instance, reporting queries.
	Learner = ports.ReplicaLearner
	// Closest reads from any replica, and prefers replicas in the client's zone, which saves latency and cross-zone
	// traffic. [WithZone] sets the zone; without it, Closest is the same as Mixed.
	Closest = ports.ReplicaClosest
)

// ReplicaRead allows replicas other than the leader to serve Get, BatchGet and Scan (follower read). The results are
// the same as the leader's: a replica first requests the read index from its leader, and applies the region's log up to
// that index. This costs a round trip to the leader's store, which carries no data. If the selected replicas cannot
// serve a read, the client tries the others, and finally the leader.
//
// Stores that report being slow or busy, and replicas that were recently unresponsive, are tried last. A read that has
// met a lock is retried on the leader. Reads at [ports.MaxTimestamp], writes and lock requests always go to the leader.
// The default policy is [Leader].
func ReplicaRead(policy ReplicaPolicy) ReadOption { return replicaRead(policy) }

type replicaRead ReplicaPolicy

func (o replicaRead) applyTxn(t *Txn) { o.applySnapshot(&t.snapshot.options) }
func (o replicaRead) applySnapshot(s *readSettings) {
	r := s.replicaOptions()
	r.Policy, s.replicaRead = ReplicaPolicy(o), true
	s.setReplicaOptions(r)
}

// StaleRead allows any replica to serve Get, BatchGet and Scan from its local data, without a read index request to the
// leader. The results are the same as those of any other read at the snapshot's timestamp.
//
// A stale read needs a resolved timestamp, at or below which no transaction can commit any more. The client treats a
// timestamp as resolved if it is older than 30 seconds, or if it is not newer than the last [Client.StaleTimestamp] for
// which PD responded and no store lagged far behind. Reads at other timestamps are served as with [ReplicaRead].
//
// If a replica's safe timestamp has not reached the read timestamp, the leader serves the read. A replica lags by about
// 30 seconds with TiKV's default resolved-ts.advance-ts-interval. It also cannot advance past the oldest lock in its
// region, even if that lock's client has crashed; see [Admin.ResolveLocks].
//
// [ReplicaRead] selects the replicas; the default for stale reads is [Closest]. A stale read of the newest version, at
// [ports.MaxTimestamp], fails with [ErrMisuse].
func StaleRead() SnapshotOption { return staleRead{} }

type staleRead struct{}

func (staleRead) applySnapshot(s *readSettings) {
	r := s.replicaOptions()
	r.Stale = true
	s.setReplicaOptions(r)
}

// PreferStores makes [ReplicaRead] and [StaleRead] first try the stores that have all the given labels (TiKV:
// server.labels). For [Closest], the labels replace the client's zone. The default is no labels.
func PreferStores(labels map[string]string) ReadOption {
	var o preferStores
	for k, v := range labels {
		o = append(o, ports.Label{Key: k, Value: v})
	}
	slices.SortFunc(o, func(a, b ports.Label) int { return strings.Compare(a.Key, b.Key) })
	return o
}

type preferStores []ports.Label

func (o preferStores) applyTxn(t *Txn) { o.applySnapshot(&t.snapshot.options) }
func (o preferStores) applySnapshot(s *readSettings) {
	r := s.replicaOptions()
	r.Labels = o
	s.setReplicaOptions(r)
}

// BusyThreshold redirects Get, BatchGet and Scan to another replica when a store estimates that they would wait in its
// queue for longer than d. If all replicas are that busy, the replica with the shortest estimate serves them. The
// client remembers the estimates for later reads. The option does not change the results.
//
// The client tries the replicas that [ReplicaRead] selects, and then the leader; the default policy, [Leader], becomes
// [PreferLeader]. d is rounded up to milliseconds. The default is 0, no threshold. A negative d causes [ErrMisuse].
func BusyThreshold(d time.Duration) ReadOption { return busyThreshold(d) }

type busyThreshold time.Duration

func (o busyThreshold) applyTxn(t *Txn) { o.applySnapshot(&t.snapshot.options) }
func (o busyThreshold) applySnapshot(s *readSettings) {
	r := s.replicaOptions()
	r.BusyThreshold = time.Duration(o)
	s.setReplicaOptions(r)
}

// replicaOptions returns the replica selection that the options applied so far have requested.
func (s *readSettings) replicaOptions() ports.Replicas {
	if s.replicas == nil {
		return ports.Replicas{}
	}
	return *s.replicas
}

// setReplicaOptions stores the requested replica selection, and derives the effective selection for requests by filling
// in defaults.
func (s *readSettings) setReplicaOptions(requested ports.Replicas) {
	r := requested
	if r.Stale && !s.replicaRead {
		r.Policy = Closest
	}
	if r.Policy == Leader && r.BusyThreshold > 0 {
		r.Policy = PreferLeader
	}
	if r.Policy == Closest && len(r.Labels) == 0 && s.zone != "" {
		r.Labels = []ports.Label{zoneLabel(s.zone)}
	}
	s.replicas, s.attributes.Replicas = &requested, &r
}
