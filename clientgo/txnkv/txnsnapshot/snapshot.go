// Package txnsnapshot has the snapshots of client-go's API.
package txnsnapshot

import (
	"context"
	"math"
	"sync"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/tikvx/tikvx"

	tikverr "github.com/tikv/client-go/v2/error"
	"github.com/tikv/client-go/v2/internal/connect"
	"github.com/tikv/client-go/v2/internal/convert"
	"github.com/tikv/client-go/v2/kv"
	"github.com/tikv/client-go/v2/txnkv/txnutil"
	"github.com/tikv/client-go/v2/util"
)

// IsoLevel is the isolation level of reads.
type IsoLevel kvrpcpb.IsolationLevel

// The isolation levels; see [tikvx.ReadCommitted] and [tikvx.ReadCommittedChecked].
const (
	SI        = IsoLevel(kvrpcpb.IsolationLevel_SI)
	RC        = IsoLevel(kvrpcpb.IsolationLevel_RC)
	RCCheckTS = IsoLevel(kvrpcpb.IsolationLevel_RCCheckTS)
)

// KVSnapshot reads transactional keys at one timestamp, and caches the results of Get and BatchGet. At math.MaxUint64
// each call reads the newest versions. A setter affects later calls. Safe for concurrent use, except for changes
// of the request source.
type KVSnapshot struct {
	// RequestSource labels later reads.
	*util.RequestSource

	client *connect.Client

	mu       sync.Mutex
	settings settings
	labels   map[string]string
	scan     scanSettings
	// view is the snapshot of tikvx with these settings. It is nil until a read needs it.
	view *tikvx.Snapshot
}

// settings holds the values that become options of the tikvx snapshot.
type settings struct {
	convert.Attributes
	ts                  uint64
	isolation           IsoLevel
	replicas            kv.ReplicaReadType
	stale, notFillCache bool
	busy, timeout       time.Duration
	// source is the value of KVSnapshot.RequestSource at the last read.
	source util.RequestSource
}

// New returns the snapshot of a tikvx client at ts.
func New(db *tikvx.Client, ts uint64) *KVSnapshot { return At(connect.Wrap(db), ts) }

// At is [New] for package tikv. It takes the client of a KVStore, so that closing that KVStore ends the snapshot's
// reads.
func At(c *connect.Client, ts uint64) *KVSnapshot {
	return &KVSnapshot{RequestSource: new(util.RequestSource), client: c, settings: settings{ts: ts}}
}

// set changes a field of the settings.
func set[T comparable](s *KVSnapshot, field *T, value T) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if *field != value {
		*field, s.view = value, nil
	}
}

// SetSnapshotTS moves the snapshot to another timestamp.
func (s *KVSnapshot) SetSnapshotTS(ts uint64) { set(s, &s.settings.ts, ts) }

// SetIsolationLevel sets the isolation level. The default is [SI].
func (s *KVSnapshot) SetIsolationLevel(level IsoLevel) { set(s, &s.settings.isolation, level) }

// SetPriority sets the priority of requests.
func (s *KVSnapshot) SetPriority(p txnutil.Priority) { set(s, &s.settings.Priority, p) }

// SetNotFillCache keeps reads from filling the stores' block caches.
func (s *KVSnapshot) SetNotFillCache(on bool) { set(s, &s.settings.notFillCache, on) }

// SetResourceGroupName labels reads with a resource group. They do not wait for its quota.
func (s *KVSnapshot) SetResourceGroupName(name string) { set(s, &s.settings.ResourceGroup, name) }

// SetResourceGroupTag sets the tag under which stores account for reads.
func (s *KVSnapshot) SetResourceGroupTag(tag []byte) { set(s, &s.settings.Tag, string(tag)) }

// SetReplicaRead selects the replicas that serve reads. The default is the leader.
func (s *KVSnapshot) SetReplicaRead(from kv.ReplicaReadType) { set(s, &s.settings.replicas, from) }

// SetIsStalenessReadOnly lets a replica serve reads without asking the leader; see [tikvx.StaleRead].
func (s *KVSnapshot) SetIsStalenessReadOnly(on bool) { set(s, &s.settings.stale, on) }

// SetLoadBasedReplicaReadThreshold sends a read to another replica if the leader expects a longer wait than d.
func (s *KVSnapshot) SetLoadBasedReplicaReadThreshold(d time.Duration) { set(s, &s.settings.busy, d) }

// SetKVReadTimeout sends a read to another replica if a store has not responded after d.
func (s *KVSnapshot) SetKVReadTimeout(d time.Duration) { set(s, &s.settings.timeout, d) }

// SetMatchStoreLabels makes replica reads prefer the stores that have all these labels.
func (s *KVSnapshot) SetMatchStoreLabels(labels []*metapb.StoreLabel) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.labels, s.view = map[string]string{}, nil
	for _, l := range labels {
		s.labels[l.GetKey()] = l.GetValue()
	}
}

// replicaPolicies maps client-go's replica policies to tikvx's, except for the default.
var replicaPolicies = map[kv.ReplicaReadType]tikvx.ReplicaPolicy{
	kv.ReplicaReadFollower: tikvx.Follower, kv.ReplicaReadMixed: tikvx.Mixed, kv.ReplicaReadLearner: tikvx.Learner,
	kv.ReplicaReadPreferLeader: tikvx.PreferLeader,
}

// options converts the settings. The caller holds mu.
func (s *KVSnapshot) options() []tikvx.SnapshotOption {
	set, newest := &s.settings, s.settings.ts == math.MaxUint64
	opts := convert.Options[tikvx.SnapshotOption](set.Attributes)
	if source := convert.Source(&set.source); source != nil {
		opts = append(opts, source)
	}
	switch {
	case set.isolation == RC:
		opts = append(opts, tikvx.ReadCommitted())
	case set.isolation == RCCheckTS:
		opts = append(opts, tikvx.ReadCommittedChecked())
	case !newest:
		opts = append(opts, tikvx.CacheReads())
	}
	if policy, ok := replicaPolicies[set.replicas]; ok {
		opts = append(opts, tikvx.ReplicaRead(policy))
	}
	stale := set.stale && !newest // only the leader has the newest versions
	if stale {
		opts = append(opts, tikvx.StaleRead())
	}
	if len(s.labels) > 0 && (stale || set.replicas.IsFollowerRead()) {
		opts = append(opts, tikvx.PreferStores(s.labels))
	}
	if set.notFillCache {
		opts = append(opts, tikvx.NotFillCache())
	}
	if set.busy > 0 {
		opts = append(opts, tikvx.BusyThreshold(set.busy))
	}
	if set.timeout > 0 {
		opts = append(opts, tikvx.AttemptTimeout(set.timeout))
	}
	return opts
}

// updateSource copies the request source, which programs change without mu, into the settings. The caller holds mu.
func (s *KVSnapshot) updateSource() {
	var source util.RequestSource
	if s.RequestSource != nil {
		source = *s.RequestSource
	}
	if source != s.settings.source {
		s.settings.source, s.view = source, nil
	}
}

// current returns the tikvx snapshot for a read. If the timestamp is math.MaxUint64 and the read covers several keys
// (multiKey), current gets a new timestamp from PD, because the keys would otherwise not be read consistently.
func (s *KVSnapshot) current(ctx context.Context, multiKey bool) (*tikvx.Snapshot, error) {
	s.mu.Lock()
	s.updateSource()
	if multiKey && s.settings.ts == math.MaxUint64 {
		opts := s.options()
		s.mu.Unlock()
		return s.client.DB.Snapshot(ctx, opts...)
	}
	defer s.mu.Unlock()
	if s.view == nil {
		// tikvx rejects the timestamp 0, so read at 1 instead. Nothing is committed at either timestamp.
		s.view = s.client.DB.SnapshotAt(tikvx.Timestamp(max(s.settings.ts, 1)), s.options()...)
	}
	return s.view, nil
}

// get reads one key. As in client-go, a key with an empty value is absent for get and batchGet.
func (s *KVSnapshot) get(ctx context.Context, key []byte, withTS bool) (kv.ValueEntry, error) {
	if len(key) == 0 {
		return kv.ValueEntry{}, tikverr.ErrNotExist
	}
	ctx, release := s.client.UntilClose(ctx)
	defer release()
	var v tikvx.Version
	view, err := s.current(ctx, false)
	switch {
	case err != nil:
	case withTS:
		v, err = view.GetVersion(ctx, key)
	default:
		v.Value, err = view.Get(ctx, key)
	}
	if err == nil && len(v.Value) == 0 {
		return kv.ValueEntry{}, tikverr.ErrNotExist
	}
	return kv.ValueEntry{Value: v.Value, CommitTS: uint64(v.TS)}, convert.Error(ctx, err)
}

// batchGet reads several keys, and converts each entry with result.
func batchGet[V any](
	ctx context.Context, s *KVSnapshot, keys [][]byte, withTS bool, result func(kv.ValueEntry) V,
) (map[string]V, error) {
	found := make(map[string]V, len(keys))
	if keys = convert.WithoutEmptyKeys(keys); len(keys) == 0 {
		return found, nil
	}
	add := func(key, value []byte, ts tikvx.Timestamp) {
		if len(value) > 0 {
			found[string(key)] = result(kv.ValueEntry{Value: value, CommitTS: uint64(ts)})
		}
	}
	ctx, release := s.client.UntilClose(ctx)
	defer release()
	view, err := s.current(ctx, true)
	switch {
	case err != nil:
	case withTS:
		var versions []tikvx.Version
		versions, err = view.BatchGetVersions(ctx, keys)
		for _, v := range versions {
			add(v.Key, v.Value, v.TS)
		}
	default:
		var pairs tikvx.Pairs
		pairs, err = view.BatchGet(ctx, keys)
		for _, p := range pairs {
			add(p.Key, p.Value, 0)
		}
	}
	if err != nil {
		return nil, convert.Error(ctx, err)
	}
	return found, nil
}
