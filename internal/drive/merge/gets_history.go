package merge

import (
	"time"

	"github.com/tikvx/tikvx/ports"
)

// A store reads a batch's keys one after another. A batch that takes slowFactor times as long as single gets has
// probably waited for a disk, which they would have done in parallel.
const slowFactor = 4

// getHistory is what the answers of a store have shown about the gets that are worth merging.
type getHistory struct {
	// mixedDebt counts the gets that must not be merged with gets at other timestamps; see penalty.
	mixedDebt int
	// slowDebt counts the gets that must go unmerged because of slow batches, the last of which took slowBatch.
	slowDebt  int
	slowBatch time.Duration
	// lastSingle is how long the last unmerged get took. It is ahead of the store's latency while a queue grows.
	lastSingle time.Duration
	// valueSizes has the size of each region's recent values. Regions share entries, so that it needs no cleanup.
	valueSizes [61]int
}

func (h *getHistory) valueSize(region ports.RegionID) *int {
	return &h.valueSizes[region%ports.RegionID(len(h.valueSizes))]
}

// observeSingle records the end of a get that was sent alone. If it was about as slow as the batches, the whole store
// has paused or has a long queue, and merging is needed to drain that.
func (h *getHistory) observeSingle(t *Ticket, ev *ports.Event) {
	h.lastSingle = ev.Now.Sub(t.sentAt)
	if h.slowBatch <= slowFactor*h.lastSingle {
		h.slowDebt = 0
	}
	h.observeValues(t.key.region, ev.Reply)
}

// observeBatch records the end of a batch of gets.
func (h *getHistory) observeBatch(b *batch, ev *ports.Event) {
	if took := ev.Now.Sub(b.ticket.sentAt); b.size > 1 && took > slowFactor*max(b.expected, h.lastSingle) {
		h.slowDebt += penalty * b.size
		h.slowBatch = took
	}
	h.observeValues(b.ticket.key.region, ev.Reply)
}

// observeValues records the mean size of a reply's values. The estimate rises at once, and falls slowly.
func (h *getHistory) observeValues(region ports.RegionID, reply ports.Reply) {
	size := 0
	switch r := reply.(type) {
	case *ports.GetReply:
		size = len(r.Value)
	case *ports.RawGetReply:
		size = len(r.Value)
	case *ports.BatchGetReply:
		size = meanValueSize(r.Pairs)
	case *ports.RawBatchGetReply:
		size = meanValueSize(r.Pairs)
	}
	estimate := h.valueSize(region)
	*estimate = max(size, *estimate-*estimate/8)
}

func meanValueSize(pairs []ports.Pair) int {
	sum := 0
	for i := range pairs {
		sum += len(pairs[i].Value)
	}
	return sum / max(len(pairs), 1)
}
