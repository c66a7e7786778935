package admin

import (
	"bytes"
	"slices"
	"strings"
	"time"

	"github.com/tikvx/tikvx/core/fanout"
	"github.com/tikvx/tikvx/core/route"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// RangeSpec says what a [RangeJob] does.
type RangeSpec struct {
	// Verb is that of DeleteRange, PrepareFlashbackToVersion, FlashbackToVersion, ResolveLock or RawChecksum. The
	// timestamps are those of flashbacks; ResolveLock commits the locks of StartTS at CommitTS.
	Verb                       ports.Verb
	StartTS, CommitTS, Version ports.Timestamp
	// Range has the keys; its memory is borrowed until the machine is Done. Last is an end for a range that has none.
	Range ports.KeyRange `fp:"shared"`
	Last  []byte         `fp:"shared"`
	// Whole: the job ends when a region has keys outside Bounds; see [RangeJob.Outside].
	Whole  bool
	Bounds ports.KeyRange `fp:"shared"`
	// Regions is the number of regions after which the machine ends, although there are more. Workers is the number of
	// regions that are dealt with at a time.
	Regions, Workers int
	// Patience is how long one region may take. The job has no other time limit than Deadline.
	Patience   time.Duration
	Deadline   ports.Instant
	Attributes ports.Attributes
}

// RangeJob is the root machine that sends one request to each region of a range.
//
//	idle ──Start──▶ working ──every region has done it──▶ finished
//	                   └──a region failed, cancel──▶ finished
//
// Regions are dealt with in parallel, see [fanout.Parts].
type RangeJob struct {
	spec  RangeSpec
	state jobState
	parts fanout.Parts
	// workers has one element for each worker of parts.
	workers []jobWorker
	regions int
	// outside are the bounds of a region that has keys outside the range, if crossed is set.
	outside ports.KeyRange `fp:"shared"`
	crossed bool
	// maybe: a region has done it, or may have.
	maybe bool
	// late are the regions that a store may yet prepare for a flashback, because an attempt was not answered.
	late []ports.KeyRange `fp:"shared"`
	// unprepared are the regions that were in no flashback when it was to be finished.
	unprepared []ports.KeyRange `fp:"shared"`
	sum        Checksum
	failure    sm.Failure
}

// Checksum is what TiKV's RawChecksum answers, of one region or of several.
type Checksum struct{ XOR, Pairs, Bytes uint64 }

// jobWorker is one request, and the call that sends it.
type jobWorker struct {
	call      route.Call
	remove    ports.DeleteRangeRequest               `fp:"-"`
	prepare   ports.PrepareFlashbackToVersionRequest `fp:"-"`
	flashback ports.FlashbackToVersionRequest        `fp:"-"`
	resolve   ports.ResolveLockRequest               `fp:"-"`
	checksum  ports.RawChecksumRequest               `fp:"-"`
}

type jobState uint8

const (
	jobIdle jobState = iota
	jobWorking
	jobFinished
)

var jobStates = [...]string{"idle", "working", "finished"}

// Init prepares the machine; EventStart begins it.
func (m *RangeJob) Init(spec RangeSpec) {
	*m = RangeJob{spec: spec, parts: m.parts, workers: m.workers[:0]}
	m.parts.Start(spec.Range)
}

// Regions returns the number of regions that have done it, Rest the parts of the range that have not, in the order of
// their keys.
func (m *RangeJob) Regions() int           { return m.regions }
func (m *RangeJob) Rest() []ports.KeyRange { return m.parts.Rest() } // see Regions

// Outside returns the bounds of a region that has ended the job, because it has keys outside the range, as PD has them.
func (m *RangeJob) Outside() (ports.KeyRange, bool) { return m.outside, m.crossed }

// Late returns the regions that a store may prepare for a flashback at any later time: an attempt was not answered. The
// list belongs to the caller.
func (m *RangeJob) Late() []ports.KeyRange { return slices.Clone(m.late) }

// Unprepared returns the regions that count as done because they were in no flashback. The list belongs to the caller.
func (m *RangeJob) Unprepared() []ports.KeyRange { return slices.Clone(m.unprepared) }

// Changed reports whether a region has done it, or may have.
func (m *RangeJob) Changed() bool { return m.maybe }

// Checksum returns the sum of the regions that have answered.
func (m *RangeJob) Checksum() Checksum { return m.sum }

// Failure returns why the job ended early; no failure if it is done.
func (m *RangeJob) Failure() *sm.Failure { return &m.failure }

// Done implements [sm.Machine].
func (m *RangeJob) Done() bool { return m.state == jobFinished }

// Step implements [sm.Machine].
func (m *RangeJob) Step(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	env.Visit("admin.RangeJob", jobStates[m.state], ev.Kind)
	switch hop := int(env.Hop(ev)); {
	case m.state == jobIdle && ev.Kind == ports.EventStart:
		m.state = jobWorking
		m.advance(env, ev.Now, out)
	case m.state != jobWorking:
	case ev.Kind == ports.EventCancel:
		m.fail(sm.Failure{Code: sm.FailCancelled}, out)
	case m.parts.Busy(hop - 1):
		env.Enter(uint8(hop))
		m.workers[hop-1].call.Step(env, ev, out)
		env.Leave()
		m.follow(env, ev.Now, hop-1, out)
		m.advance(env, ev.Now, out)
	}
}

// advance gives the next region to a free worker, and ends when nothing is left.
func (m *RangeJob) advance(env *sm.Env, now ports.Instant, out *sm.Effects) {
	for m.state == jobWorking && !m.full() {
		i := m.parts.Next(m.spec.Workers)
		if i < 0 {
			break
		}
		if i == len(m.workers) {
			m.workers = append(m.workers, jobWorker{})
		}
		m.start(env, now, i, out)
	}
	if m.state == jobWorking && m.parts.Idle() && (!m.parts.More() || m.full()) {
		m.state = jobFinished
		out.Answer()
	}
}

// full reports whether no more regions are to be taken.
func (m *RangeJob) full() bool { return m.spec.Regions > 0 && m.parts.Taken() >= m.spec.Regions }

// start routes to the region at which a worker goes on.
func (m *RangeJob) start(env *sm.Env, now ports.Instant, i int, out *sm.Effects) {
	env.Enter(uint8(1 + i))
	m.workers[i].call.Start(env, now, route.Spec{
		Verb: m.spec.Verb, By: route.ByKey, Key: m.parts.From(i),
		Deadline: min(m.spec.Deadline, now.Add(m.spec.Patience)), Attributes: m.spec.Attributes,
	}, out)
	env.Leave()
	m.follow(env, now, i, out)
}

func (m *RangeJob) follow(env *sm.Env, now ports.Instant, i int, out *sm.Effects) {
	w := &m.workers[i]
	switch w.call.State() {
	case route.Idle, route.Waiting:
	case route.Ready:
		m.send(env, now, i, out)
	case route.Finished:
		m.onResult(env, now, i, out)
	}
}

func (m *RangeJob) send(env *sm.Env, now ports.Instant, i int, out *sm.Effects) {
	w := &m.workers[i]
	region := w.call.Region().Range
	if m.spec.Whole && !m.within(env, region) {
		m.outside, m.crossed = region, true
		m.fail(sm.Failure{Code: sm.FailRejected, Text: "a region has keys outside the range"}, out)
		return
	}
	share := m.parts.Enter(env, i, region)
	if m.spec.Whole {
		// A region that was merged has several shares. If each were prepared by itself, it would get a lock for each,
		// and the end of a flashback removes the first one only.
		share = ports.KeyRange{Start: env.Codec.UserBound(nil, region.Start), End: env.Codec.UserBound(nil, region.End)}
	}
	env.Enter(uint8(1 + i))
	w.call.Send(env, now, m.request(w, share), out)
	env.Leave()
}

// within reports whether all keys of a region are within the bounds.
func (m *RangeJob) within(env *sm.Env, region ports.KeyRange) bool {
	start, end := env.Codec.RegionKey(nil, m.spec.Bounds.Start), env.Codec.RegionBound(nil, m.spec.Bounds.End)
	open := len(m.spec.Bounds.Start) == 0 && env.Codec.Keyspace == nil
	return (open || bytes.Compare(start, region.Start) <= 0) &&
		(len(end) == 0 || len(region.End) > 0 && bytes.Compare(region.End, end) <= 0)
}

func (m *RangeJob) request(w *jobWorker, share ports.KeyRange) ports.Request {
	s := &m.spec
	switch s.Verb {
	case ports.VerbPrepareFlashbackToVersion:
		w.prepare = ports.PrepareFlashbackToVersionRequest{Range: share, StartTS: s.StartTS, Version: s.Version}
		return &w.prepare
	case ports.VerbFlashbackToVersion:
		w.flashback = ports.FlashbackToVersionRequest{
			Range: share, StartTS: s.StartTS, CommitTS: s.CommitTS, Version: s.Version,
		}
		return &w.flashback
	case ports.VerbResolveLock:
		w.resolve = ports.ResolveLockRequest{StartTS: s.StartTS, CommitTS: s.CommitTS}
		return &w.resolve
	case ports.VerbRawChecksum:
		w.checksum = ports.RawChecksumRequest{Ranges: []ports.KeyRange{share}}
		return &w.checksum
	default:
		w.remove = ports.DeleteRangeRequest{Range: share}
		if len(share.End) == 0 {
			w.remove.Range.End = s.Last
		}
		return &w.remove
	}
}

func (m *RangeJob) onResult(env *sm.Env, now ports.Instant, i int, out *sm.Effects) {
	w := &m.workers[i]
	m.maybe = m.maybe || w.call.MayBeApplied()
	r := w.call.Result()
	text, ok := m.take(r.Reply)
	switch {
	case r.Kind == route.Replied && ok && text == "":
	case r.Kind == route.Replied && ok:
		m.maybe = m.maybe || !checkedFirst(text)
		m.fail(refusal(text), out)
		return
	case r.Kind == route.Replied:
		m.fail(sm.Failure{Code: sm.FailProtocol, Text: "the reply does not belong to the request"}, out)
		return
	case m.spec.Verb == ports.VerbFlashbackToVersion && r.Failure.Fault == ports.FaultFlashbackNotPrepared:
		// All regions were prepared before: it has finished and an answer was lost, or another request has opened it.
		m.unprepared = append(m.unprepared, w.flashback.Range)
	default:
		m.fail(r.Failure, out)
		return
	}
	m.maybe = true
	m.doubt(w)
	m.regions++
	if m.parts.Leave(i) {
		m.start(env, now, i, out)
	}
}

// checkedFirst reports whether TiKV has refused a request before it did anything, because the API version of the
// cluster is another one (src/storage/mod.rs: check_api_version_ranges).
func checkedFirst(text string) bool {
	return strings.HasPrefix(text, "Key mode mismatched") || strings.HasPrefix(text, "Api version in request") ||
		strings.Contains(text, "InvalidKeyRangeMode {") || strings.Contains(text, "InvalidKeyMode {") ||
		strings.Contains(text, "ApiVersionNotMatched {")
}

// doubt notes the region of a worker if an attempt to prepare it may be executed later.
func (m *RangeJob) doubt(w *jobWorker) {
	if m.spec.Verb == ports.VerbPrepareFlashbackToVersion && (w.call.Sending() || w.call.MayBeApplied()) {
		m.late = append(m.late, w.prepare.Range)
	}
}

// take adds a region's checksum to the sum, and returns the error that TiKV has put into a reply. It returns false if
// the reply does not belong to the request.
func (m *RangeJob) take(reply ports.Reply) (text string, ok bool) {
	switch r := reply.(type) {
	case *ports.RangeReply:
		return r.Text, m.spec.Verb != ports.VerbRawChecksum && m.spec.Verb != ports.VerbResolveLock
	case *ports.ResolveLockReply:
		if r.Err != nil {
			return "a lock of the flashback cannot be committed", m.spec.Verb == ports.VerbResolveLock
		}
		return "", m.spec.Verb == ports.VerbResolveLock
	case *ports.RawChecksumReply:
		if ok = m.spec.Verb == ports.VerbRawChecksum; ok && r.Text == "" {
			m.sum.XOR ^= r.Checksum
			m.sum.Pairs += r.Pairs
			m.sum.Bytes += r.Bytes
		}
		return r.Text, ok
	}
	return "", false
}

func (m *RangeJob) fail(f sm.Failure, out *sm.Effects) {
	for i := range m.workers {
		if w := &m.workers[i]; m.parts.Busy(i) {
			m.maybe = m.maybe || w.call.Sending() || w.call.MayBeApplied()
			m.doubt(w)
		}
	}
	m.state, m.failure = jobFinished, f
	out.Answer()
}

// CloneInto implements [sm.Cloneable].
func (m *RangeJob) CloneInto(dst *RangeJob) {
	parts, workers := dst.parts, slices.Grow(dst.workers[:0], len(m.workers))[:len(m.workers)]
	m.parts.CloneInto(&parts)
	for i := range m.workers {
		m.workers[i].call.CloneInto(&workers[i].call)
	}
	*dst = *m
	dst.parts, dst.workers, dst.late = parts, workers, slices.Clone(m.late)
	dst.unprepared = slices.Clone(m.unprepared)
}

// Fingerprint implements [sm.Machine].
func (m *RangeJob) Fingerprint(h *sm.Hash) {
	s := &m.spec
	h.Uint(uint64(s.Verb))
	h.TS(s.StartTS)
	h.TS(s.CommitTS)
	h.TS(s.Version)
	h.Range(s.Range)
	h.Bytes(s.Last)
	h.Bool(s.Whole)
	h.Range(s.Bounds)
	h.Int(s.Regions)
	h.Int(s.Workers)
	h.Uint(uint64(s.Patience))
	h.Instant(s.Deadline)
	h.Attributes(&s.Attributes)
	h.Uint(uint64(m.state))
	m.parts.Fingerprint(h)
	h.Int(len(m.workers))
	for i := range m.workers {
		m.workers[i].call.Fingerprint(h)
	}
	h.Int(m.regions)
	h.Range(m.outside)
	h.Bool(m.crossed)
	h.Bool(m.maybe)
	for _, list := range [...][]ports.KeyRange{m.late, m.unprepared} {
		h.Int(len(list))
		for _, r := range list {
			h.Range(r)
		}
	}
	h.Uint(m.sum.XOR)
	h.Uint(m.sum.Pairs)
	h.Uint(m.sum.Bytes)
	m.failure.Fingerprint(h)
}

// String implements [sm.Machine].
func (m *RangeJob) String() string { return "admin.RangeJob " + jobStates[m.state] }
