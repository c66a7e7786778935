package sim

import (
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/tikvx/tikvx/adapters/sim/choose"
	"github.com/tikvx/tikvx/adapters/sim/execute"
	"github.com/tikvx/tikvx/adapters/sim/pd"
	"github.com/tikvx/tikvx/ports"
)

// Config says what a world is made of. The zero value is a usable cluster of three stores and one region, without
// faults, from seed 0.
type Config struct {
	// Seed makes the chooser when Chooser is nil; it is part of nothing else.
	Seed uint64
	// Chooser decides whatever can happen in more than one way. Nil: [NewSeeded] with Seed and Faults.
	Chooser Chooser
	// Stores is the number of TiKV stores, 3 when zero. A region has peers on at most three of them.
	Stores int
	// Splits are the first bounds between regions, in ascending order: plain keys of transactions, or, when RawKeys is
	// set, of raw key-value data.
	Splits [][]byte
	// RawKeys says that Splits are raw keys: bounds of regions are then plain, not memcomparable. Faults split regions
	// at the keys that are stored, raw or transactional; if there are both, at those that RawKeys names.
	RawKeys bool
	// API says which requests stores accept. By default these are more than one real TiKV accepts: see [APIAny].
	API API
	// Keyspaces are those that exist beside the default one, whose id is 0. Their transactional keys lie in regions of
	// their own from the beginning.
	Keyspaces []ports.Keyspace
	// GCLife, when set, lets a collector remove garbage until [World.Heal]: every half of it, the txn safe point of the
	// null keyspace is moved to where the clock was GCLife ago, and a sixth of it later, at most 100 s, the GC safe
	// point follows; both less far when a barrier or a lock is in the way. A life of up to nine minutes leaves less
	// time than clients store safe points for, and PD answers them like one whose collector publishes none
	// ([ports.SafePointSource]). It is no class of faults, because a client that does not ask for safe points is
	// wronged by it. At least [MinInterval].
	GCLife time.Duration
	// NoGCStates makes PD one of release 8.5, which has service safe points and keys in its etcd in place of GC states
	// ([ports.ServiceGC]). [World.SetGCStates] upgrades it.
	NoGCStates bool
	// LeftDerive lets the lower half of a region that is split keep its id, not the upper one (TiKV:
	// raftstore.right-derive-when-split is false).
	LeftDerive bool
	// BucketKeys, when set, is about how many keys a bucket of a region holds (TiKV: coprocessor.region-bucket-size, in
	// bytes): until [World.Heal], leaders work out their regions' buckets now and then, and report them to PD. Regions
	// have none when zero (coprocessor.enable-region-bucket, false by default).
	BucketKeys int
	// Faults are the classes of faults that may happen; the zero set allows none. They begin at once and end at
	// [World.Heal].
	Faults FaultSet
	// Disturbance is the mean time between two disturbances of the cluster (splits, transfers, crashes, …), 200 ms
	// when zero, at least [MinInterval]. Irrelevant without faults.
	Disturbance time.Duration
	// SafeTSInterval is the time between two ticks at which leaders work out up to where stale reads are safe, TiKV's
	// 20 s when zero (resolved-ts.advance-ts-interval).
	SafeTSInterval time.Duration
	// RaftEntryMaxSize is how many bytes of keys and values a write may have, TiKV's 8 MiB when zero
	// (raftstore.raft-entry-max-size). The primary key counts once for each lock.
	RaftEntryMaxSize int
	// ResolveTime is how long a store takes for each lock when it resolves all that a transaction has left in a region.
	// It stops at the request's execution limit, and keeps what it has done. Zero takes no time.
	ResolveTime time.Duration
	// MaxReplicas, when set, lets PD refuse to scatter regions with fewer peers (PD: replication.max-replicas, 3 by
	// default). It adds no peers.
	MaxReplicas int
	// HotTime, when set, lets PD refuse to scatter a region for so long after it has served a write.
	HotTime time.Duration
	// KeyspaceSplitTime is how long after the start PD lists keyspaces, but does not find them by name: its master
	// branch does so until their regions are split.
	KeyspaceSplitTime time.Duration
	// Quotas says how PD divides the tokens of a resource group among its clients, [QuotaEven] when zero.
	Quotas QuotaRule
	// StoreTimes lets stores report how long requests have waited and were worked on, and the bytes that they have
	// read, as TiKV does. Resource groups pay for the work. Without it they report only waits for locks.
	StoreTimes bool
	// SnapshotTimeouts lets a store bound the wait for a snapshot by the request's own time limit, as TiKV does after
	// 8.5: a replica that is behind or has no leader, and a leader without a quorum whose lease has ended, answer with
	// the error text "Timeout". Without it such a request waits until the client gives it up.
	SnapshotTimeouts bool
	// StrictColumnFamilies makes each raw write to the column families "write" and "lock" a [Violation]. TiKV panics at
	// some of them, unless its resolved-ts.enable is false.
	StrictColumnFamilies bool
	// TimestampService lets PD's separate timestamp service allocate timestamps (microservice mode). Clients of another
	// keyspace group, which is 20 ms ahead, read from all stores: the commit timestamps that stores choose are ahead of
	// those of group 0. See [World.SetKeyspaceGroup].
	TimestampService bool
	// Trace receives one line for each event. Nil: none is formatted; the hash is the same.
	Trace io.Writer
	// Epoch is the physical part of the oracle at instant 0, in milliseconds since 1970; zero means 2026-01-01.
	Epoch int64
}

// MinInterval is the least time between two things that a cluster does again and again. With less, it would be busy
// with nothing else: a call takes some hundred microseconds.
const MinInterval = 100 * time.Microsecond

const defaultEpoch = 1767225600000 // 2026-01-01T00:00:00Z

// ErrConfig is the error of [New] for a configuration that makes no cluster.
var ErrConfig = errors.New("sim: configuration")

func (c *Config) complete() error {
	if c.Stores == 0 {
		c.Stores = 3
	}
	if c.Disturbance == 0 {
		c.Disturbance = 200 * time.Millisecond
	}
	if c.RaftEntryMaxSize == 0 {
		c.RaftEntryMaxSize = 8 << 20
	}
	if c.SafeTSInterval == 0 {
		c.SafeTSInterval = 20 * time.Second
	}
	if c.Epoch == 0 {
		c.Epoch = defaultEpoch
	}
	if c.Stores < 0 || c.Stores > 64 {
		return fmt.Errorf("%w: %d stores", ErrConfig, c.Stores)
	}
	if c.Disturbance < 0 || c.Epoch < 0 || c.GCLife < 0 || c.SafeTSInterval < 0 {
		return fmt.Errorf("%w: a time below zero", ErrConfig)
	}
	if c.Disturbance < MinInterval && c.Faults&choose.Disturbances != 0 {
		return fmt.Errorf("%w: Disturbance is %v, at least %v is possible", ErrConfig, c.Disturbance, MinInterval)
	}
	if c.GCLife > 0 && c.GCLife < MinInterval {
		return fmt.Errorf("%w: GCLife is %v, at least %v is possible", ErrConfig, c.GCLife, MinInterval)
	}
	if c.API >= execute.APIs {
		return fmt.Errorf("%w: API %d does not exist", ErrConfig, c.API)
	}
	if c.Quotas >= pd.QuotaRules {
		return fmt.Errorf("%w: quota rule %d does not exist", ErrConfig, c.Quotas)
	}
	if c.RaftEntryMaxSize < 0 {
		return fmt.Errorf("%w: RaftEntryMaxSize is below zero", ErrConfig)
	}
	if min(c.ResolveTime, c.HotTime, c.KeyspaceSplitTime) < 0 || c.MaxReplicas < 0 {
		return fmt.Errorf("%w: ResolveTime, HotTime, KeyspaceSplitTime or MaxReplicas is below zero", ErrConfig)
	}
	if c.BucketKeys < 0 {
		return fmt.Errorf("%w: %d keys in a bucket", ErrConfig, c.BucketKeys)
	}
	for i := range c.Splits {
		if len(c.Splits[i]) == 0 || i > 0 && string(c.Splits[i-1]) >= string(c.Splits[i]) {
			return fmt.Errorf("%w: split keys must ascend", ErrConfig)
		}
	}
	keyspaces, err := pd.CompleteKeyspaces(c.Keyspaces)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrConfig, err)
	}
	c.Keyspaces = keyspaces
	if c.Chooser == nil {
		c.Chooser = NewSeeded(c.Seed, c.Faults)
	}
	return nil
}
