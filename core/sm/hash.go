package sm

import (
	"math"

	"github.com/tikvx/tikvx/ports"
)

// Hash computes a machine's fingerprint (64-bit FNV-1a over words). Token generations are renumbered in order of
// appearance, so two states that differ only in their generation numbers have the same fingerprint.
type Hash struct {
	sum  uint64
	gens []uint32
	// Raw disables the renumbering of generations.
	Raw bool
}

// NewHash returns an empty hash.
func NewHash() *Hash { return &Hash{sum: 0xcbf29ce484222325} }

// Sum returns the fingerprint of the values written so far.
func (h *Hash) Sum() uint64 { return h.sum }

// Uint writes a number.
func (h *Hash) Uint(v uint64) {
	h.sum = (h.sum ^ v) * 0x100000001b3
	h.sum ^= h.sum >> 29
}

// Int writes a number.
func (h *Hash) Int(v int) { h.Uint(uint64(v)) }

// Bool writes a boolean.
func (h *Hash) Bool(v bool) {
	if v {
		h.Uint(1)
	} else {
		h.Uint(2)
	}
}

// Bytes writes a byte string; nil and empty differ.
func (h *Hash) Bytes(b []byte) {
	if b == nil {
		h.Uint(0)
		return
	}
	h.Uint(uint64(len(b)) + 1)
	for _, c := range b {
		h.Uint(uint64(c))
	}
}

// Text writes a string.
func (h *Hash) Text(s string) {
	h.Uint(uint64(len(s)))
	for i := range len(s) {
		h.Uint(uint64(s[i]))
	}
}

// Keys writes a list of byte strings.
func (h *Hash) Keys(keys [][]byte) {
	h.Int(len(keys))
	for _, k := range keys {
		h.Bytes(k)
	}
}

// TS writes a timestamp.
func (h *Hash) TS(ts ports.Timestamp) { h.Uint(uint64(ts)) }

// Instant writes an instant.
func (h *Hash) Instant(at ports.Instant) { h.Uint(uint64(at)) }

// Gen writes a token generation. 0 means that nothing is awaited.
func (h *Hash) Gen(gen uint32) {
	if gen == 0 || h.Raw {
		h.Uint(uint64(gen))
		return
	}
	for i, g := range h.gens {
		if g == gen {
			h.Int(i + 1)
			return
		}
	}
	h.gens = append(h.gens, gen)
	h.Int(len(h.gens))
}

// The methods below hash the types of package ports field by field, so that the machines that hold them have complete
// fingerprints.

// Version writes a region version.
func (h *Hash) Version(v ports.RegionVersion) {
	h.Uint(uint64(v.ID))
	h.Uint(v.Epoch.ConfVer)
	h.Uint(v.Epoch.Version)
}

// Range writes a range of keys.
func (h *Hash) Range(r ports.KeyRange) {
	h.Bytes(r.Start)
	h.Bytes(r.End)
}

// Peer writes a peer.
func (h *Hash) Peer(p ports.Peer) {
	h.Uint(uint64(p.ID))
	h.Uint(uint64(p.Store))
	h.Uint(uint64(p.Role))
	h.Bool(p.Witness)
	h.Bool(p.Pending)
}

// Endpoint writes a store with its address.
func (h *Hash) Endpoint(e ports.Endpoint) {
	h.Uint(uint64(e.Store))
	h.Text(e.Address)
}

// Cause writes a cause.
func (h *Hash) Cause(c ports.Cause) {
	h.Uint(uint64(c.Kind))
	h.Bool(c.BadCertificate)
	h.Text(c.Text)
}

// Timestamps writes a list of timestamps.
func (h *Hash) Timestamps(list []ports.Timestamp) {
	h.Int(len(list))
	for _, ts := range list {
		h.TS(ts)
	}
}

// Attributes writes the attributes shared by an operation's requests.
func (h *Hash) Attributes(a *ports.Attributes) {
	h.Uint(uint64(a.Priority))
	h.Text(a.RequestSource)
	h.Uint(a.TxnSource)
	h.Text(a.ResourceGroupTag)
	h.Text(a.ResourceGroup)
	h.Bool(a.Unlimited)
	h.Bool(a.AllowedOnAlmostFull)
	h.requestIDs(a.IDs)
	if r := a.Replicas; r != nil {
		h.Uint(1 + uint64(r.Policy))
		h.Bool(r.Stale)
		h.Uint(uint64(r.BusyThreshold))
		h.Uint(uint64(r.AttemptTimeout))
		h.Bool(r.VotersOnly)
		h.Bool(r.TiFlash)
		for _, labels := range [...][]ports.Label{r.Labels, r.StaleOn} {
			h.Int(len(labels))
			for _, l := range labels {
				h.Text(l.Key)
				h.Text(l.Value)
			}
		}
	}
}

// Header writes a request's header.
func (h *Hash) Header(hdr *ports.Header) {
	h.Version(hdr.Region)
	h.Peer(hdr.Peer)
	h.Endpoint(hdr.Via)
	h.Uint(uint64(hdr.Priority))
	h.Uint(uint64(hdr.Isolation))
	h.Uint(uint64(hdr.MaxExecution))
	h.Bool(hdr.IsRetry)
	h.Bool(hdr.NotFillCache)
	h.Bool(hdr.ReplicaRead)
	h.Bool(hdr.StaleRead)
	h.Uint(uint64(hdr.BusyThreshold))
	h.Bool(hdr.AllowedOnAlmostFull)
	h.Bool(hdr.FromTiDB)
	h.Timestamps(hdr.ResolvedLocks)
	h.Timestamps(hdr.CommittedLocks)
	h.Text(hdr.RequestSource)
	h.Uint(hdr.TxnSource)
	h.Bytes(hdr.ResourceGroupTag)
	h.Text(hdr.ResourceGroup)
	h.Uint(uint64(hdr.GroupPriority))
	h.Penalty(hdr.Penalty)
	h.Uint(uint64(hdr.API))
	h.Uint(uint64(hdr.Keyspace))
	h.requestIDs(hdr.IDs)
}

func (h *Hash) requestIDs(ids *ports.RequestIDs) {
	if ids != nil {
		h.Uint(ids.Task)
		h.Text(ids.Trace)
		h.Uint(ids.TraceFlags)
	}
}

// Penalty writes a resource group's consumption on other stores.
func (h *Hash) Penalty(p ports.Penalty) {
	h.Uint(uint64(p.CPU))
	h.Uint(uint64(p.WriteBytes))
}

// Lock writes a lock, including its shared locks.
func (h *Hash) Lock(l *ports.Lock) {
	h.Bytes(l.Key)
	h.Bytes(l.Primary)
	h.TS(l.StartTS)
	h.Uint(l.TTL)
	h.Uint(l.TxnSize)
	h.Uint(uint64(l.Kind))
	h.TS(l.ForUpdateTS)
	h.Bool(l.UseAsyncCommit)
	h.TS(l.MinCommitTS)
	h.Keys(l.Secondaries)
	h.Uint(l.DurationToLastUpdate)
	h.Bool(l.IsTxnFile)
	h.Int(len(l.Shared))
	for i := range l.Shared {
		h.Lock(&l.Shared[i])
	}
}

// KeyError writes a key error, which may be nil.
func (h *Hash) KeyError(e *ports.KeyError) {
	h.Bool(e != nil)
	if e == nil {
		return
	}
	h.Uint(uint64(e.Kind))
	h.Text(e.Text)
	h.Lock(&e.Lock)
	h.Bytes(e.Key)
	h.Bytes(e.Primary)
	h.TS(e.StartTS)
	h.TS(e.ConflictTS)
	h.TS(e.ConflictCommitTS)
	h.Uint(uint64(e.Reason))
	h.TS(e.AttemptedCommitTS)
	h.TS(e.MinCommitTS)
	h.TS(e.LockTS)
	h.Uint(e.DeadlockKeyHash)
	h.Uint(uint64(e.Assertion))
	h.Uint(uint64(len(e.WaitChain)))
	for i := range e.WaitChain {
		w := &e.WaitChain[i]
		h.TS(w.Txn)
		h.TS(w.WaitForTxn)
		h.Uint(w.KeyHash)
		h.Bytes(w.Key)
	}
}

// Waiter writes a waiter.
func (h *Hash) Waiter(w ports.Waiter) {
	h.Uint(w.Op)
	h.Uint(uint64(w.Tok.Addr))
	h.Gen(w.Tok.Gen)
}

// Ask writes a table lookup.
func (h *Hash) Ask(a *ports.Ask) {
	h.Uint(uint64(a.Kind))
	h.Bytes(a.Key)
	h.Bytes(a.Until)
	h.Keys(a.Keys)
	h.Version(a.Newer)
	h.Uint(uint64(a.Store))
	h.Waiter(a.Waiter)
	h.Instant(a.Deadline)
}

// Fingerprint writes the entry, which may be nil.
func (r *Region) Fingerprint(h *Hash) {
	h.Bool(r != nil)
	if r == nil {
		return
	}
	h.Version(r.RegionVersion)
	h.Range(r.Range)
	h.Int(len(r.Peers))
	for _, p := range r.Peers {
		h.Peer(p)
	}
	h.Uint(uint64(r.Leader))
	h.Int(len(r.Down))
	for _, id := range r.Down {
		h.Uint(uint64(id))
	}
	h.Int(r.Leading)
	h.Uint(uint64(r.FailEpoch))
	h.Bool(r.Doubt != nil)
	if d := r.Doubt; d != nil {
		h.Uint(d.Unserved)
		h.Instant(d.Since)
		h.Instant(d.Reload)
		h.Instant(d.Review)
		h.Uint(d.Silent)
		h.Instant(d.SilentUntil)
		h.Uint(uint64(d.Silences))
	}
	h.Instant(r.Expiry)
	h.Instant(r.NewLeaderUntil)
	h.Uint(uint64(r.Slot))
	h.Buckets(r.Buckets)
}

// Buckets writes a region's buckets, which may be nil.
func (h *Hash) Buckets(b *ports.Buckets) {
	if b != nil {
		h.Uint(b.Version)
		h.Keys(b.Keys)
	}
}

// Fingerprint writes the entry, which may be nil.
func (s *Store) Fingerprint(h *Hash) {
	h.Bool(s != nil)
	if s == nil {
		return
	}
	h.Uint(uint64(s.ID))
	h.Text(s.Address)
	h.Uint(uint64(s.State))
	h.Uint(s.Space.Capacity)
	h.Uint(s.Space.Used)
	h.Uint(s.Space.Available)
	h.TS(s.LastHeartbeat)
	h.Text(s.StatusAddress)
	h.Text(s.Version)
	h.Int(len(s.Labels))
	for _, l := range s.Labels {
		h.Text(l.Key)
		h.Text(l.Value)
	}
	h.Uint(uint64(s.FailEpoch))
	h.Uint(uint64(s.Liveness))
	h.Bool(s.Dormant)
	h.Endpoint(s.Via)
	h.Instant(s.BusyUntil)
	h.Instant(s.SlowUntil)
	h.Int(len(s.NoisyGroups))
	for _, group := range s.NoisyGroups {
		h.Text(group)
	}
	h.Instant(s.NoisyUntil)
	h.Instant(s.Reviewed)
	h.Uint(uint64(s.Latency.Usual))
	h.Uint(uint64(s.Latency.Last))
	h.Instant(s.Latency.SampledAt)
	h.Uint(uint64(s.Latency.Slow))
	h.Instant(s.Latency.AvoidUntil)
	h.Uint(uint64(s.Silent))
	h.Uint(uint64(s.Stalled))
}

// Consumption writes the resource consumption of requests.
func (h *Hash) Consumption(c *ports.Consumption) {
	h.Uint(math.Float64bits(c.ReadUnits))
	h.Uint(math.Float64bits(c.WriteUnits))
	for _, n := range [...]uint64{c.ReadBytes, c.WriteBytes, uint64(c.CPU), c.Reads, c.Writes} {
		h.Uint(n)
	}
}
