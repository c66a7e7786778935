package fanout

import (
	"github.com/tikvx/tikvx/core/route"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/ports/enum"
)

// Batch is the keys of one request, or keys that are waiting for a request. The keys are sorted and distinct.
type Batch struct {
	Keys [][]byte `fp:"shared"`
	// From is the index of the batch's first key among the keys passed to [Engine.Start]. It is [Scattered] if the batch's
	// keys are not contiguous there.
	From int
	// Region is the region that contains all of the keys. In a batch that is waiting to be regrouped, it is the region
	// version that failed.
	Region ports.RegionVersion
	// Share is the number of the operation's keys in the region. After regrouping it is unknown, and set to MaxUint64.
	Share uint64
	// Resent means that some of the keys may already have reached a store. Doubt means that an earlier request with these
	// keys may have been applied; the parent may also set it.
	Resent, Doubt bool
}

// Scattered is the [Batch.From] of a batch whose keys are not contiguous among the operation's keys.
const Scattered = -1

// To returns the index after the batch's last key. The batch must not be scattered.
func (b *Batch) To() int { return b.From + len(b.Keys) }

// Holds reports whether the batch contains the engine's key with the given index. The batch must not be scattered.
func (b *Batch) Holds(key int) bool { return b.From <= key && key < b.To() }

// narrow restricts the batch to Keys[from:to].
func (b *Batch) narrow(from, to int) {
	b.Keys = b.Keys[from:to]
	if b.From != Scattered {
		b.From += from
	}
}

func (b *Batch) fingerprint(h *sm.Hash) {
	h.Keys(b.Keys)
	h.Int(b.From)
	h.Version(b.Region)
	h.Uint(b.Share)
	h.Bool(b.Resent)
	h.Bool(b.Doubt)
}

func hashBatches(h *sm.Hash, batches []Batch) {
	h.Int(len(batches))
	for i := range batches {
		batches[i].fingerprint(h)
	}
}

// Rules are the parameters that all requests of a command share.
type Rules struct {
	// Call is the spec for each batch's call. The engine overwrites By, Key, Region, Admitted and Bytes in place.
	Call route.Spec
	// Pays is the number of bytes for which the next request acquires resource group tokens, if that exceeds the request's
	// own size.
	Pays int
	// Keys and Bytes close a batch once it has that many keys or bytes; 0 means no limit. With Within, a batch never
	// exceeds Bytes unless it has a single key.
	Keys, Bytes int
	Within      bool
	// Workers limits the requests in flight, in addition to the knobs; 0 means no limit. With Paced, the adaptive limit of
	// [Pace] also applies.
	Workers int
	Paced   bool
	// Pairs or Mutations, parallel to the operation's keys, is set if values count towards a batch's size.
	Pairs     []ports.KV
	Mutations []ports.Mutation
	// Backwards processes the regions in descending key order.
	Backwards bool
	// Leads says whether the key with index Lead is sent before the others.
	Leads Leads
	Lead  int
}

// Leads says whether one key, such as a transaction's primary, is sent before the others.
type Leads uint8

const (
	// NoLead takes the batches in key order.
	NoLead Leads = iota
	// Early takes the lead key's batch next, if its region is known by then.
	Early
	// Alone takes only a batch that starts with the lead key. No other batch is started.
	Alone
	// Only takes the same batch as Early, which may include keys before the lead key, and starts no other batch.
	Only
)

// String implements [fmt.Stringer].
func (l Leads) String() string {
	return enum.Name(l, "Leads", []string{NoLead: "no lead", Early: "early", Alone: "alone", Only: "only"})
}

// size returns a batch's size in bytes.
func (r *Rules) size(b *Batch) int {
	size := 0
	for i, key := range b.Keys {
		size += r.sizeOf(b, i, key)
	}
	return size
}

// sizeOf returns the size of a batch's i-th key, plus that of its value if values count.
func (r *Rules) sizeOf(b *Batch, i int, key []byte) int {
	size := len(key)
	if r.Pairs != nil {
		size += len(r.Pairs[b.From+i].Value)
	}
	if r.Mutations != nil {
		size += len(r.Mutations[b.From+i].Value)
	}
	return size
}

// keysThatFit returns how many of a batch's leading keys fit into one request. The result is at least 1.
func (r *Rules) keysThatFit(b *Batch) int {
	size := 0
	for i, key := range b.Keys {
		more := r.sizeOf(b, i, key)
		full := r.Keys > 0 && i >= r.Keys || r.Bytes > 0 && (size >= r.Bytes || r.Within && size+more > r.Bytes)
		if i > 0 && full {
			return i
		}
		size += more
	}
	return len(b.Keys)
}
