package query

import (
	"crypto/sha256"
	"encoding/binary"

	"github.com/tikvx/tikvx/core/copr"
	"github.com/tikvx/tikvx/ports"
)

// PlanOption is an option of [Coprocess]. Invalid values and options that exclude each other cause [app.ErrMisuse].
type PlanOption interface{ applyPlan(*planSettings) }

type planOption func(*planSettings)

func (o planOption) applyPlan(s *planSettings) { o(s) }

// The defaults of [Tasks] and [Unread].
const (
	defaultTasks  = 15
	defaultUnread = 64 << 20
)

// planSettings holds the options of a query.
type planSettings struct {
	ordered, descending bool
	tasks, unread       int
	// paged, pagedByBytes, batched and caching are true if the option that sets the following values was given.
	paged               bool
	firstRows, mostRows int
	pagedByBytes        bool
	pageBytes           int
	batched             bool
	byStore             int
	caching             bool
	cache               *ResultCache
	byBucket, streamed  bool
	onTiFlash           bool
}

// InOrder yields the parts in the order of their keys. Later tasks still run ahead, as far as [Unread] allows. The
// error of a task is yielded after the parts before it. By default the parts come in the order of their arrival.
func InOrder() PlanOption { return planOption(func(s *planSettings) { s.ordered = true }) }

// Descending is like [InOrder], from the last key to the first. The plan itself must scan backwards, and a plan that
// scans backwards needs this option with [Pages], [PageBytes] and [Streamed]. The ranges still ascend.
func Descending() PlanOption {
	return planOption(func(s *planSettings) { s.ordered, s.descending = true, true })
}

// Tasks limits the requests in flight to n, which must be positive. The default is 15. Values above 128 act as 128.
func Tasks(n int) PlanOption { return planOption(func(s *planSettings) { s.tasks = n }) }

// Unread limits the memory of the parts that wait for the loop. While they have that many bytes, only the request that
// the loop waits for is sent. The responses in flight come on top. The value must be positive; the default is 64 MiB.
func Unread(bytes int) PlanOption { return planOption(func(s *planSettings) { s.unread = bytes }) }

// Pages divides the result of each region into parts. The first has about first rows, and each further part twice as
// many, up to most. Stores may exceed the limit by one batch of rows. The values must be positive, and most must not be
// below first. By default a region returns its whole result at once. Only a [PlanDAG] has pages.
//
// TiKV aggregates 1,024 rows at a time, so a smaller page size has no effect on an aggregation.
func Pages(first, most int) PlanOption {
	return planOption(func(s *planSettings) { s.paged, s.firstRows, s.mostRows = true, first, most })
}

// PageBytes ends a part once the store has scanned about n bytes for it, with or without [Pages]. n must be positive.
// The limit is a hint: TiKV ignores it for plans that keep state, such as aggregations and top-N, and TiKV 8.5 ignores
// it altogether.
func PageBytes(n int) PlanOption {
	return planOption(func(s *planSettings) { s.pagedByBytes, s.pageBytes = true, n })
}

// ByBucket sends a request for each bucket instead of each region, so that the buckets of a large region are read
// concurrently. A region without buckets gets one request; see [app.Admin.Buckets].
func ByBucket() PlanOption { return planOption(func(s *planSettings) { s.byBucket = true }) }

// ByStore sends up to n regions of one store in one request, which saves requests if each region has few rows. n must
// be positive. The option excludes [InOrder], [Descending], [Pages], [PageBytes], [Streamed], replica reads and stale
// reads.
func ByStore(n int) PlanOption {
	return planOption(func(s *planSettings) { s.batched, s.byStore = true, n })
}

// Streamed uses TiKV's streaming call, in which a region returns its result in parts without further requests. A broken
// stream is resumed after its last part, so the plan must not carry state from one row to the next while it returns
// rows, as a stream aggregation does. The option needs a [PlanDAG], and excludes [Pages], [PageBytes], [ByStore] and
// [CacheResults].
//
// An aggregation's rows arrive only when its stream has ended.
func Streamed() PlanOption { return planOption(func(s *planSettings) { s.streamed = true }) }

// OnTiFlash lets TiFlash's replicas run the plan, one request for each region. If a replica fails, the next one is
// tried; TiKV never runs the plan. Replicas that PD reports as pending or down are tried last. [app.PreferStores]
// applies, and the snapshot's other replica options do not. A region without such a replica is [app.ErrRejected], after
// the client has waited a few seconds for PD to report one. Only a leader can check for newer versions as
// [app.ReadCommittedChecked] requires. On TiFlash, a plan on such a snapshot may therefore miss a newer version without
// failing.
//
// The option needs a [PlanDAG], and excludes [Pages], [PageBytes], [ByBucket], [ByStore], [Streamed] and
// [CacheResults]. To send one request to each store, use [Direct.Assign] and [Direct.Stream].
func OnTiFlash() PlanOption { return planOption(func(s *planSettings) { s.onTiFlash = true }) }

// CacheResults keeps results in c, which must not be nil. If a region has not changed since a cached result was read,
// its store confirms that result instead of running the plan. The plan must be deterministic. Snapshots with
// [app.ReadCommitted] or [app.ReadCommittedChecked] do not use the cache, nor do the further regions of a request with
// [ByStore].
func CacheResults(c *ResultCache) PlanOption {
	return planOption(func(s *planSettings) { s.caching, s.cache = true, c })
}

func planSettingsOf(opts []PlanOption) planSettings {
	s := planSettings{tasks: defaultTasks, unread: defaultUnread}
	for _, o := range opts {
		if o != nil {
			o.applyPlan(&s)
		}
	}
	return s
}

// check returns the first invalid argument of a query and its problem, or two empty strings. replicas is the snapshot's
// replica policy, or nil.
func (s *planSettings) check(p Plan, replicas *ports.Replicas) (argument, problem string) {
	switch {
	case p.Kind != PlanDAG && p.Kind != PlanAnalyze && p.Kind != PlanChecksum:
		return "plan", "unknown kind; set Kind to PlanDAG, PlanAnalyze or PlanChecksum"
	case len(p.Data) == 0:
		return "plan", "no data; set Data to the encoded request"
	case s.tasks <= 0:
		return "Tasks", "must be positive"
	case s.unread <= 0:
		return "Unread", "must be positive"
	case s.paged && (s.firstRows <= 0 || s.mostRows < s.firstRows):
		return "Pages", "the size of the first page must be positive, and at most that of the largest"
	case s.pagedByBytes && s.pageBytes <= 0:
		return "PageBytes", "must be positive"
	case s.batched && s.byStore <= 0:
		return "ByStore", "must be positive"
	case s.caching && (s.cache == nil || s.cache.capacity <= 0):
		return "CacheResults", "no cache, or its size is not positive; pass NewResultCache with a positive size"
	}
	if problem := s.conflict(p.Kind, replicas); problem != "" {
		return "options", problem
	}
	return "", ""
}

// conflict names options that exclude each other, or returns "".
func (s *planSettings) conflict(kind PlanKind, replicas *ports.Replicas) string {
	paged := s.paged || s.pagedByBytes
	switch {
	case kind != PlanDAG && (paged || s.streamed):
		// TiKV panics if it is asked to stream another kind (src/coprocessor/mod.rs: handle_streaming_request).
		return "only a PlanDAG has pages and streams; omit Pages, PageBytes and Streamed"
	case s.onTiFlash && (kind != PlanDAG || paged || s.byBucket || s.batched || s.streamed || s.caching):
		return "OnTiFlash needs a PlanDAG, and excludes pages, ByBucket, ByStore, Streamed and CacheResults"
	case s.streamed && (paged || s.batched || s.caching):
		return "Streamed excludes pages, ByStore and CacheResults"
	case s.batched && (paged || s.ordered):
		return "ByStore excludes pages and an order; omit it, or omit Pages, PageBytes, InOrder and Descending"
	case s.batched && replicas != nil && (replicas.Stale || replicas.Policy != ports.ReplicaLeader):
		return "ByStore excludes replica reads and stale reads"
	}
	return ""
}

// fill copies valid settings into a spec that has its plan.
func (s *planSettings) fill(spec *copr.Spec) {
	spec.Ordered, spec.Descending, spec.Tasks, spec.Unread = s.ordered, s.descending, s.tasks, s.unread
	spec.FirstRows, spec.MostRows, spec.PageBytes = uint64(s.firstRows), uint64(s.mostRows), uint64(s.pageBytes)
	spec.ByBucket, spec.ByStore, spec.Streamed = s.byBucket, s.byStore, s.streamed
	if s.onTiFlash {
		replicas := &ports.Replicas{TiFlash: true}
		if own := spec.Options.Attributes.Replicas; own != nil {
			replicas.Labels = own.Labels
		}
		spec.Options.Attributes.Replicas = replicas
		if spec.Options.Isolation == ports.IsolationRCCheckTS {
			// An RCCheckTS read on a replica other than the leader would not raise the leader's max_ts, so a later commit could
			// get a commit_ts below the read timestamp.
			spec.Options.Isolation = ports.IsolationSI
		}
	}
	if s.caching {
		plan := binary.AppendVarint(binary.AppendVarint(nil, spec.Kind), spec.SchemaVersion)
		spec.Cache, spec.PlanID = (*cacheView)(s.cache), sha256.Sum256(append(plan, spec.Plan...))
	}
}
