package app

import (
	"slices"
	"strings"
	"time"

	"github.com/tikvx/tikvx/ports"
)

// ReplicaPolicy says which replicas of a region serve reads; see [ReplicaRead].
type ReplicaPolicy = ports.ReplicaPolicy

// The policies of [ReplicaRead].
const (
	// Leader is the leader alone, the default.
	Leader = ports.ReplicaLeader
	// Follower is any replica but the leader, which has more time for writes then.
	Follower = ports.ReplicaFollower
	// Mixed is any replica, the leader among them, so that all stores share the work.
	Mixed = ports.ReplicaMixed
	// PreferLeader is the leader, unless its store is slow, busy or does not answer.
	PreferLeader = ports.ReplicaPreferLeader
	// Learner is any learner: a replica that has no vote and serves, for instance, reports.
	Learner = ports.ReplicaLearner
	// Closest is any replica, those in the client's zone before others, which saves time and traffic between zones. The
	// zone is that of [WithZone]; without it, Closest is Mixed.
	Closest = ports.ReplicaClosest
)

// ReplicaRead lets other replicas than the leader serve Get, BatchGet and Scan. They return the same: before a replica
// reads, it asks its leader how far it has to apply the region's log, which takes a message to the leader's store and
// back, without the data. What the chosen replicas do not serve, others do, and the leader in the end.
//
// Stores that report to be slow or busy, and replicas that did not answer a short time ago, come after others. After a
// read has met a lock, it goes to the leader, as do reads at [ports.MaxTimestamp], writes, and locks. The default is
// [Leader].
func ReplicaRead(policy ReplicaPolicy) ReadOption { return replicaRead(policy) }

type replicaRead ReplicaPolicy

func (o replicaRead) applyTxn(t *Txn) { o.applySnapshot(&t.snapshot.options) }
func (o replicaRead) applySnapshot(s *readSettings) {
	r := s.chosenReplicas()
	r.Policy, s.replicaRead = ReplicaPolicy(o), true
	s.chooseReplicas(r)
}

// StaleRead lets any replica serve Get, BatchGet and Scan from what it has applied, without a question to the leader.
// It returns the same as any other read of the snapshot's timestamp.
//
// That needs a timestamp at which nothing is committed any more. The client knows this of those up to the last
// [Client.StaleTimestamp] for which PD answered and no store was far behind, and of those that are older than 30
// seconds. Other reads are served as by [ReplicaRead].
//
// A replica that has not reached the timestamp leaves the read to the leader. It is about 30 seconds behind, if TiKV's
// resolved-ts.advance-ts-interval is the default. It stays behind the oldest lock of its region for as long as that
// exists, also if its client has died; see [Admin.ResolveLocks].
//
// The replicas are those that [ReplicaRead] names, by default [Closest]. The newest version, at [ports.MaxTimestamp],
// cannot be read so: that is [ErrMisuse].
func StaleRead() SnapshotOption { return staleRead{} }

type staleRead struct{}

func (staleRead) applySnapshot(s *readSettings) {
	r := s.chosenReplicas()
	r.Stale = true
	s.chooseReplicas(r)
}

// PreferStores lets the reads of [ReplicaRead] and [StaleRead] ask stores that have all of some labels before others
// (TiKV: server.labels). It takes the place of the client's zone for [Closest]. The default is no label.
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
	r := s.chosenReplicas()
	r.Labels = o
	s.chooseReplicas(r)
}

// BusyThreshold moves Get, BatchGet and Scan to another replica when a store estimates that they would wait in its
// queue for longer than d. If all replicas are that busy, the one with the shortest estimate serves them. Later reads
// of the client remember the estimates. Reads return the same as without the option.
//
// The replicas are those that [ReplicaRead] names, and then the leader; [Leader], the default, becomes [PreferLeader].
// d is rounded up to milliseconds. The default is 0, no threshold; a negative one is [ErrMisuse].
func BusyThreshold(d time.Duration) ReadOption { return busyThreshold(d) }

type busyThreshold time.Duration

func (o busyThreshold) applyTxn(t *Txn) { o.applySnapshot(&t.snapshot.options) }
func (o busyThreshold) applySnapshot(s *readSettings) {
	r := s.chosenReplicas()
	r.BusyThreshold = time.Duration(o)
	s.chooseReplicas(r)
}

// chosenReplicas returns what options have chosen until now.
func (s *readSettings) chosenReplicas() ports.Replicas {
	if s.replicas == nil {
		return ports.Replicas{}
	}
	return *s.replicas
}

// chooseReplicas notes what options have chosen, and translates it for requests.
func (s *readSettings) chooseReplicas(chosen ports.Replicas) {
	r := chosen
	if r.Stale && !s.replicaRead {
		r.Policy = Closest
	}
	if r.Policy == Leader && r.BusyThreshold > 0 {
		r.Policy = PreferLeader
	}
	if r.Policy == Closest && len(r.Labels) == 0 && s.zone != "" {
		r.Labels = []ports.Label{zoneLabel(s.zone)}
	}
	s.replicas, s.attributes.Replicas = &chosen, &r
}
