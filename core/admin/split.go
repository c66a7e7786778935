package admin

import (
	"bytes"
	"cmp"
	"slices"
	"time"

	"github.com/tikvx/tikvx/core/fanout"
	"github.com/tikvx/tikvx/core/route"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// SplitSpec specifies the keys at which regions are split.
type SplitSpec struct {
	// Keys must be sorted, distinct and non-empty. They are borrowed until the machine is Done.
	Keys [][]byte `fp:"shared"`
	// Raw is true if the keys are raw keys.
	Raw bool
	// Workers is the number of regions that are split concurrently, or 0 for the default.
	Workers int
	// Patience is the timeout of one request, including its retries; see [route.Spec.GiveUpAfter]. Only Deadline
	// limits the whole job.
	Patience time.Duration
	Deadline ports.Instant
}

// Split is the root machine that splits regions so that a region starts at each key.
//
//	idle ──Start──▶ working ──a region begins at each key──▶ finished
//	                   └──a region failed, cancel──▶ finished
//
// Each request splits one region at some of the keys. TiKV rejects a request that has no key inside the region. A key
// at which a cached region already starts needs no split, but the cache may be stale after a merge. The machine
// therefore confirms such a region with a read.
type Split struct {
	spec  SplitSpec
	state splitState
	fan   fanout.Engine[splitRequests]
	// regions holds the region that starts at each key. An element with ID 0 is not known yet.
	regions []ports.Region `fp:"-"`
	// mayBeApplied is true if a region was, or may have been, split.
	mayBeApplied bool
}

// splitRequests holds a worker's request: a split or, if keyCount is 0, a read that confirms the region.
type splitRequests struct {
	split ports.SplitRegionRequest `fp:"-"`
	scan  ports.ScanLockRequest    `fp:"-"`
	raw   ports.RawScanRequest     `fp:"-"`
	// first is the index of the first split key in the batch, and keyCount is the number of split keys.
	first, keyCount int
}

type splitState uint8

const (
	splitIdle splitState = iota
	splitWorking
	splitFinished
)

var splitStates = [...]string{"idle", "working", "finished"}

const (
	// splitWorkers is the default of [SplitSpec].Workers.
	splitWorkers = 8
	// maxSplitKeys and maxSplitBytes limit one request, which becomes a single Raft log entry and creates one peer per key
	// on each store. They allow 8,500 new regions a second for each worker at a round trip of 30 ms.
	maxSplitKeys  = 256
	maxSplitBytes = 256 << 10
	// The event tokens of worker i begin with hopSplits+i.
	hopSplits = 2
)

// Init prepares the machine, and EventStart starts it.
func (m *Split) Init(spec SplitSpec) {
	*m = Split{spec: spec, fan: m.fan, regions: make([]ports.Region, len(spec.Keys))}
	m.fan.Start(spec.Keys, hopSplits)
}

// Regions returns the region that starts at each key, with bounds in PD's key space. After a failure, unknown regions
// have ID 0. The caller owns the slice.
func (m *Split) Regions() []ports.Region { return m.regions }

// Failure returns the reason why some regions were not split, or the zero Failure.
func (m *Split) Failure() *sm.Failure { return m.fan.Failure().OrZero() }

// Changed reports whether a region was, or may have been, split.
func (m *Split) Changed() bool { return m.mayBeApplied }

// Done implements [sm.Machine].
func (m *Split) Done() bool { return m.state == splitFinished }

// Step implements [sm.Machine].
func (m *Split) Step(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	env.Visit("admin.Split", splitStates[m.state], ev.Kind)
	switch {
	case m.state == splitFinished:
	case m.state == splitIdle:
		if ev.Kind == ports.EventStart {
			m.state = splitWorking
			m.advance(env, ev.Now, out)
		}
	case ev.Kind == ports.EventCancel:
		m.cancel(env, ev, out)
	default:
		if i := m.fan.Step(env, ev, out); i >= 0 {
			m.onCallState(env, ev.Now, i, out)
		}
		m.advance(env, ev.Now, out)
	}
}

// advance assigns regions to idle workers, and finishes when no work remains.
func (m *Split) advance(env *sm.Env, now ports.Instant, out *sm.Effects) {
	rules := fanout.Rules{Call: route.Spec{Verb: ports.VerbSplitRegion, Deadline: m.spec.Deadline}}
	rules.Call.GiveUpAfter(now, m.spec.Patience)
	for m.busyWorkers() < cmp.Or(m.spec.Workers, splitWorkers) {
		i := m.fan.Next(env, now, &rules, out)
		if i < 0 {
			break
		}
		m.onCallState(env, now, i, out)
	}
	if m.fan.Done() {
		m.finish(out)
	}
}

func (m *Split) busyWorkers() int {
	set := m.fan.Busy()
	return set.Len()
}

// onCallState acts on the state of a worker's call.
func (m *Split) onCallState(env *sm.Env, now ports.Instant, i int, out *sm.Effects) {
	w := m.fan.Worker(i)
	switch w.Call.State() {
	case route.Idle, route.Waiting:
	case route.Ready:
		m.fan.Send(env, now, i, m.request(env, w), out)
	case route.Finished:
		m.onResult(env, i, out)
	}
}

// request builds a split request with as many of the batch's keys as fit. If the region already starts at the batch's
// only key, it builds a read instead.
func (m *Split) request(env *sm.Env, w *fanout.Worker[splitRequests]) ports.Request {
	d, keys := &w.Data, w.Batch.Keys
	d.first, d.keyCount = 0, 0
	if bytes.Equal(env.Codec.RegionKey(nil, keys[0]), w.Call.Region().Range.Start) {
		d.first = 1
	}
	size := 0
	for _, key := range keys[d.first:] {
		if size += len(key); d.keyCount == maxSplitKeys || d.keyCount > 0 && size > maxSplitBytes {
			break
		}
		d.keyCount++
	}
	if d.keyCount > 0 {
		d.split = ports.SplitRegionRequest{Keys: keys[d.first : d.first+d.keyCount], Raw: m.spec.Raw}
		return &d.split
	}
	one := ports.KeyRange{Start: keys[0], End: append(bytes.Clone(keys[0]), 0)}
	if m.spec.Raw {
		d.raw = ports.RawScanRequest{Range: one, Limit: 1, KeyOnly: true}
		return &d.raw
	}
	d.scan = ports.ScanLockRequest{Range: one, MaxTS: 1, Limit: 1}
	return &d.scan
}

func (m *Split) onResult(env *sm.Env, i int, out *sm.Effects) {
	w := m.fan.Worker(i)
	m.mayBeApplied = m.mayBeApplied || w.Data.keyCount > 0 && w.Call.MayBeApplied()
	switch r := w.Call.Result(); r.Kind {
	case route.Replied:
		m.onReply(env, i, r.Reply, out)
	case route.Regroup:
		m.fan.Regroup(i)
	case route.Failed:
		if w.Data.keyCount == 0 && r.Failure.Fault == ports.FaultFlashbackInProgress {
			// The read was sent only to confirm that the cached region is current. FlashbackInProgress confirms that
			// too, because the store checks the epoch first (raftstore: store/fsm/peer.rs: pre_propose_raft_command).
			m.regions[w.Batch.From] = w.Call.Region().Region
			m.fan.Release(i)
			return
		}
		m.fan.Fail(r.Failure)
		m.fan.Release(i)
	}
}

func (m *Split) onReply(env *sm.Env, i int, reply ports.Reply, out *sm.Effects) {
	w := m.fan.Worker(i)
	d := &w.Data
	if d.keyCount == 0 {
		m.regions[w.Batch.From] = w.Call.Region().Region
		m.fan.Release(i)
		return
	}
	split, ok := reply.(*ports.SplitRegionReply)
	if !ok || len(split.Regions) == 0 {
		m.fan.Fail(sm.Failure{Code: sm.FailProtocol, Text: "SplitRegion response has an unexpected type or no regions"})
		m.fan.Release(i)
		return
	}
	m.mayBeApplied = true
	done := w.Batch.From + d.first + d.keyCount
	if m.recordRegions(env, w.Call.Divided(split.Regions, out), done-d.keyCount, done) != d.keyCount {
		// TiKV strips the suffix of an encoded key if it mistakes that suffix for a timestamp (raftstore:
		// coprocessor/split_observer.rs).
		m.fan.Fail(sm.Failure{
			Code: sm.FailRejected, Text: "a region was split, but not at the key; check the regions' boundaries",
		})
		m.fan.Release(i)
		return
	}
	if done == w.Batch.To() {
		m.fan.Release(i)
		return
	}
	w.Batch.Keys, w.Batch.From = w.Batch.Keys[d.first+d.keyCount:], done
	m.fan.Regroup(i)
}

// recordRegions stores the new regions that start at one of the keys. It returns how many of those keys have an index
// in [from, to).
func (m *Split) recordRegions(env *sm.Env, parts []ports.Region, from, to int) (n int) {
	for _, r := range parts {
		start := env.Codec.UserBound(nil, r.Range.Start)
		at, found := slices.BinarySearchFunc(m.spec.Keys, start, bytes.Compare)
		if found && bytes.Equal(env.Codec.RegionKey(nil, start), r.Range.Start) {
			m.regions[at] = r
			if from <= at && at < to {
				n++
			}
		}
	}
	return n
}

func (m *Split) cancel(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	f := sm.Failure{Code: sm.FailCancelled}
	m.fan.Cancel(env, ev, &f, out)
	m.fan.Fail(f)
	set := m.fan.Busy()
	for i := set.Next(0); i >= 0; i = set.Next(i + 1) {
		w := m.fan.Worker(i)
		m.mayBeApplied = m.mayBeApplied || w.Data.keyCount > 0 && w.Call.MayBeApplied()
	}
	m.finish(out)
}

func (m *Split) finish(out *sm.Effects) {
	m.state = splitFinished
	out.Answer()
}

// CloneInto implements [sm.Cloneable].
func (m *Split) CloneInto(dst *Split) {
	fan := dst.fan
	m.fan.CloneInto(&fan)
	*dst = *m
	dst.fan, dst.regions = fan, slices.Clone(m.regions)
	for i := range m.fan.Workers() {
		from, to := &m.fan.Worker(i).Data, &dst.fan.Worker(i).Data
		to.first, to.keyCount = from.first, from.keyCount
	}
}

// Fingerprint implements [sm.Machine].
func (m *Split) Fingerprint(h *sm.Hash) {
	h.Keys(m.spec.Keys)
	h.Bool(m.spec.Raw)
	h.Int(m.spec.Workers)
	h.Uint(uint64(m.spec.Patience))
	h.Instant(m.spec.Deadline)
	h.Uint(uint64(m.state))
	m.fan.Fingerprint(h)
	for i := range m.fan.Workers() {
		h.Int(m.fan.Worker(i).Data.first)
		h.Int(m.fan.Worker(i).Data.keyCount)
	}
	h.Bool(m.mayBeApplied)
}

// String implements [sm.Machine].
func (m *Split) String() string { return "admin.Split " + splitStates[m.state] + m.fan.String() }
