package copr

import (
	"time"

	"github.com/tikvx/tikvx/core/read"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// Spec describes a query. Its slices are borrowed until the machine is done.
type Spec struct {
	// Kind, Plan and SchemaVersion are Kind, Data and SchemaVersion of [ports.CoprocessorRequest].
	Kind          int64
	Plan          []byte `fp:"shared"`
	SchemaVersion int64
	// Ranges ascend and do not overlap. Each range contains at least one valid key.
	Ranges  []ports.KeyRange `fp:"shared"`
	TS      ports.Timestamp
	Options read.Options
	// Deadline is when the query fails. Timeout, if not 0, limits each request with its retries. Time that the caller
	// spends between two parts does not count.
	Deadline ports.Instant
	Timeout  time.Duration

	// Ordered returns the parts in scan order. Descending scans from the last key.
	Ordered, Descending bool
	// Tasks limits the requests in flight, in addition to the knobs.
	Tasks int
	// Unread is the size in bytes of unread parts at which only the task that the caller waits for is sent.
	Unread int
	// FirstRows is the row limit of a task's first page. The limit doubles with each page, up to MostRows. PageBytes
	// limits the bytes that a page scans. 0 means no limit.
	FirstRows, MostRows, PageBytes uint64
	// ByBucket cuts tasks at the bounds of buckets.
	ByBucket bool
	// ByStore is the maximum number of tasks in one request. If it exceeds 1, the query must not be ordered, paged or
	// streamed, and must read from leaders.
	ByStore int
	// Streamed sends each task as a stream. The query must not be paged.
	Streamed bool
	// Cache has the results of earlier queries, or is nil. PlanID is a digest of Kind, Plan and SchemaVersion.
	Cache  Cache `fp:"-"`
	PlanID [32]byte
}

// Part is the result of the plan for some keys of one region.
type Part struct {
	// Data and Ranges belong to the caller. Ranges ascend. They are empty if the result continues in the next part of the
	// same stream.
	Data   []byte
	Ranges []ports.KeyRange
	Region ports.RegionVersion
	Store  ports.StoreID
	Work   ports.Work `fp:"-"`
	// Cached is true if Data is a copy from the cache.
	Cached bool
	// Entry is the entry that the caller may add to the cache, or nil.
	Entry *Entry `fp:"-"`
}

func (s *Spec) fingerprint(h *sm.Hash) {
	h.Uint(uint64(s.Kind))
	h.Bytes(s.Plan)
	h.Uint(uint64(s.SchemaVersion))
	hashRanges(h, s.Ranges)
	h.TS(s.TS)
	s.Options.Fingerprint(h)
	h.Instant(s.Deadline)
	h.Uint(uint64(s.Timeout))
	h.Bool(s.Ordered)
	h.Bool(s.Descending)
	h.Int(s.Tasks)
	h.Int(s.Unread)
	h.Uint(s.FirstRows)
	h.Uint(s.MostRows)
	h.Uint(s.PageBytes)
	h.Bool(s.ByBucket)
	h.Int(s.ByStore)
	h.Bool(s.Streamed)
	h.Bytes(s.PlanID[:])
}

// fingerprint adds the part to h. Its Work and Entry affect no later step.
func (p *Part) fingerprint(h *sm.Hash) {
	h.Bytes(p.Data)
	hashRanges(h, p.Ranges)
	h.Version(p.Region)
	h.Uint(uint64(p.Store))
	h.Bool(p.Cached)
}

func hashRanges(h *sm.Hash, ranges []ports.KeyRange) {
	h.Int(len(ranges))
	for _, r := range ranges {
		h.Range(r)
	}
}
