package fanout

import (
	"github.com/tikvx/tikvx/core/route"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// Batch is keys that one request carries, or that wait for one. They are sorted and
// distinct.
type Batch struct {
	Keys [][]byte `fp:"shared"`
	// From is the index of the first key among those that the engine was started with,
	// where the others follow it; [Scattered] if they do not.
	From int
	// Region holds all keys once they are grouped. Of a batch that is to be grouped it is
	// the version that failed.
	Region ports.RegionVersion
	// Share is the number of the engine's keys in the region. Once keys were grouped again it is
	// not known, and MaxUint64.
	Share uint64
	// Resent: some of the keys may have reached a store before. Doubt: a request that carried
	// them before may have been applied; the parent can add a doubt of its own.
	Resent, Doubt bool
}

// Scattered is [Batch.From] of keys that do not follow one another among all keys.
const Scattered = -1

// To is the index behind the last key of a batch that is not scattered.
func (b *Batch) To() int { return b.From + len(b.Keys) }

// Holds reports whether a key is in a batch that is not scattered, given its index among all.
func (b *Batch) Holds(key int) bool { return b.From <= key && key < b.To() }

// narrow leaves only some of the keys in the batch.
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

// Rules are what the requests of a command have in common.
type Rules struct {
	// Call is what their calls are started with; the engine fills in By, Key, Region and Bytes, in place.
	Call route.Spec
	// Pays is the size of what the resource group has to have tokens for before the next request, if that is more than
	// its own.
	Pays int
	// Keys and Bytes close a batch as soon as it has so many; 0 is no limit. Within: Bytes must not be exceeded,
	// except by a key that is alone.
	Keys, Bytes int
	Within      bool
	// Workers bounds the requests that are under way, if the knobs allow more; 0 is no bound. Paced: [Pace] does, too.
	Workers int
	Paced   bool
	// Pairs or Mutations are those of the engine's keys when values count for the size.
	Pairs     []ports.KV
	Mutations []ports.Mutation
	// Backwards gives the last region to a worker first.
	Backwards bool
	// Leads says whether the key with the index Lead goes before others.
	Leads Leads
	Lead  int
}

// Leads says whether a key goes before others.
type Leads uint8

const (
	// NoLead: batches are taken in the order of their keys.
	NoLead Leads = iota
	// Early: its batch is the next one, if its region is known by then.
	Early
	// Alone: the next batch begins with the key, and without it there is none.
	Alone
)

// size returns the bytes of a batch.
func (r *Rules) size(b *Batch) int {
	size := 0
	for i, key := range b.Keys {
		size += r.sizeOf(b, i, key)
	}
	return size
}

// sizeOf returns the bytes of a key of a batch, with its value if that counts.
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

// fitting returns how many of a batch's keys, from the first on, one request carries: one
// at least.
func (r *Rules) fitting(b *Batch) int {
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
