package admin

import (
	"bytes"
	"slices"
	"time"

	"github.com/tikvx/tikvx/core/fanout"
	"github.com/tikvx/tikvx/core/route"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// SplitSpec says where regions are to be split.
type SplitSpec struct {
	// Keys are sorted and distinct, and none is empty. They are borrowed until the machine is Done.
	Keys [][]byte `fp:"shared"`
	// Raw says that they are raw keys.
	Raw bool
	// Patience is how long one request may take, with all of its attempts. The job has no other time limit than
	// Deadline.
	Patience time.Duration
	Deadline ports.Instant
}

// Split is the root machine that makes keys the first ones of regions.
//
//	idle ──Start──▶ working ──a region begins at each key──▶ finished
//	                   └──a region failed, cancel──▶ finished
//
// Each request divides one region at some of its keys. TiKV refuses a request without a key inside the region. So a key
// at which a region begins already needs none, but it counts only when the region has answered something as the table
// knows it: it can have been merged.
type Split struct {
	spec  SplitSpec
	state splitState
	fan   fanout.Engine[splitRequests]
	// regions are those that begin at the keys; one without an ID is not known yet.
	regions []ports.Region `fp:"-"`
	// maybe: some region was divided, or may have been.
	maybe bool
}

// splitRequests are a worker's request, which divides a region or, with sent being 0, only reads a key.
type splitRequests struct {
	split ports.SplitRegionRequest `fp:"-"`
	scan  ports.ScanLockRequest    `fp:"-"`
	raw   ports.RawScanRequest     `fp:"-"`
	// first is the first of the batch's keys at which the region is divided, sent the number of them.
	first, sent int
}

type splitState uint8

const (
	splitIdle splitState = iota
	splitWorking
	splitFinished
)

var splitStates = [...]string{"idle", "working", "finished"}

const (
	// splitWorkers is the number of regions that are divided at a time.
	splitWorkers = 8
	// splitKeys and splitBytes bound the keys of a request: it becomes one entry in the log of Raft, and makes a peer
	// for each key on each store.
	splitKeys  = 256
	splitBytes = 256 << 10
	// hopSplits is the address of the first worker's call.
	hopSplits = 2
)

// Init prepares the machine; EventStart begins it.
func (m *Split) Init(spec SplitSpec) {
	*m = Split{spec: spec, fan: m.fan, regions: make([]ports.Region, len(spec.Keys))}
	m.fan.Start(spec.Keys, hopSplits)
}

// Regions returns the regions that begin at the keys, in their order, with the bounds that PD has. After a failure
// those that are not known have no ID. The list belongs to the caller.
func (m *Split) Regions() []ports.Region { return m.regions }

// Failure returns why some regions were not divided; no failure if all were.
func (m *Split) Failure() *sm.Failure { return m.fan.Failure().OrZero() }

// Changed reports whether some region was divided, or may have been.
func (m *Split) Changed() bool { return m.maybe }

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
			m.follow(env, ev.Now, i, out)
		}
		m.advance(env, ev.Now, out)
	}
}

// advance gives regions to free workers, and finishes when nothing is left.
func (m *Split) advance(env *sm.Env, now ports.Instant, out *sm.Effects) {
	rules := fanout.Rules{Call: route.Spec{
		Verb: ports.VerbSplitRegion, Deadline: min(m.spec.Deadline, now.Add(m.spec.Patience)),
	}}
	for m.busy() < splitWorkers {
		i := m.fan.Next(env, now, &rules, out)
		if i < 0 {
			break
		}
		m.follow(env, now, i, out)
	}
	if m.fan.Done() {
		m.finish(out)
	}
}

func (m *Split) busy() int {
	set := m.fan.Busy()
	return set.Len()
}

// follow acts on the state of a worker's call.
func (m *Split) follow(env *sm.Env, now ports.Instant, i int, out *sm.Effects) {
	w := m.fan.Worker(i)
	switch w.Call.State() {
	case route.Idle, route.Waiting:
	case route.Ready:
		m.fan.Send(env, now, i, m.request(env, w), out)
	case route.Finished:
		m.onResult(env, i, out)
	}
}

// request divides a region at as many of its keys as fit. If a region begins at the only one, it reads the key.
func (m *Split) request(env *sm.Env, w *fanout.Worker[splitRequests]) ports.Request {
	d, keys := &w.Data, w.Batch.Keys
	d.first, d.sent = 0, 0
	if bytes.Equal(env.Codec.RegionKey(nil, keys[0]), w.Call.Region().Range.Start) {
		d.first = 1
	}
	size := 0
	for _, key := range keys[d.first:] {
		if size += len(key); d.sent == splitKeys || d.sent > 0 && size > splitBytes {
			break
		}
		d.sent++
	}
	if d.sent > 0 {
		d.split = ports.SplitRegionRequest{Keys: keys[d.first : d.first+d.sent], Raw: m.spec.Raw}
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
	m.maybe = m.maybe || w.Data.sent > 0 && w.Call.MayBeApplied()
	switch r := w.Call.Result(); r.Kind {
	case route.Replied:
		m.onReply(env, i, r.Reply, out)
	case route.Regroup:
		m.fan.Regroup(i)
	case route.Failed:
		if w.Data.sent == 0 && r.Failure.Fault == ports.FaultFlashbackInProgress {
			// The store compares the region's version first (raftstore: store/fsm/peer.rs: pre_propose_raft_command).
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
	if d.sent == 0 {
		m.regions[w.Batch.From] = w.Call.Region().Region
		m.fan.Release(i)
		return
	}
	split, ok := reply.(*ports.SplitRegionReply)
	if !ok || len(split.Regions) == 0 {
		m.fan.Fail(sm.Failure{Code: sm.FailProtocol, Text: "a region was to be split, something else was answered"})
		m.fan.Release(i)
		return
	}
	m.maybe = true
	done := w.Batch.From + d.first + d.sent
	if m.take(env, w.Call.Divided(split.Regions, out), done-d.sent, done) != d.sent {
		// TiKV cuts off what it takes for a timestamp behind an encoded key (raftstore: coprocessor/split_observer.rs).
		m.fan.Fail(sm.Failure{Code: sm.FailRejected, Text: "a region was split, but not at the key"})
		m.fan.Release(i)
		return
	}
	if done == w.Batch.To() {
		m.fan.Release(i)
		return
	}
	w.Batch.Keys, w.Batch.From = w.Batch.Keys[d.first+d.sent:], done
	m.fan.Regroup(i)
}

// take keeps those of a region's parts that begin at a key, and counts the keys from one index to another among them.
func (m *Split) take(env *sm.Env, parts []ports.Region, from, to int) (n int) {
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
		m.maybe = m.maybe || w.Data.sent > 0 && w.Call.MayBeApplied()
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
		to.first, to.sent = from.first, from.sent
	}
}

// Fingerprint implements [sm.Machine].
func (m *Split) Fingerprint(h *sm.Hash) {
	h.Keys(m.spec.Keys)
	h.Bool(m.spec.Raw)
	h.Uint(uint64(m.spec.Patience))
	h.Instant(m.spec.Deadline)
	h.Uint(uint64(m.state))
	m.fan.Fingerprint(h)
	for i := range m.fan.Workers() {
		h.Int(m.fan.Worker(i).Data.first)
		h.Int(m.fan.Worker(i).Data.sent)
	}
	h.Bool(m.maybe)
}

// String implements [sm.Machine].
func (m *Split) String() string { return "admin.Split " + splitStates[m.state] + m.fan.String() }
