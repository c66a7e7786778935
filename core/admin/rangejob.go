package admin

import (
	"bytes"
	"slices"
	"strings"
	"time"

	"github.com/tikvx/tikvx/core/fanout"
	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/core/route"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// RangeSpec specifies a [RangeJob].
type RangeSpec struct {
	// Verb is the command: DeleteRange, PrepareFlashbackToVersion, FlashbackToVersion, ResolveLock or RawChecksum. The
	// timestamps are the parameters of a flashback. ResolveLock commits the locks of StartTS at CommitTS.
	Verb                       ports.Verb
	StartTS, CommitTS, Version ports.Timestamp
	// Range is the key range. Its memory is borrowed until the machine is Done.
	Range ports.KeyRange `fp:"shared"`
	// Whole makes each request cover its whole region. The job fails if a region extends beyond Bounds; see
	// [RangeJob.Outside].
	Whole  bool
	Bounds ports.KeyRange `fp:"shared"`
	// RejectShared makes the job scan a region for shared locks before each attempt, and fail if it finds one; see
	// [RangeJob.Shared].
	RejectShared bool
	// Regions is the maximum number of regions to process (0 means no limit). Workers is the number of regions processed
	// concurrently.
	Regions, Workers int
	// Patience is the timeout for one region; see [route.Spec.GiveUpAfter]. Only Deadline limits the whole job.
	Patience   time.Duration
	Deadline   ports.Instant
	Attributes ports.Attributes
}

// RangeJob is the root machine that sends one request to each region of a range.
//
//	idle ──Start──▶ working ──every region is finished──▶ finished
//	                   └──a region failed, cancel──▶ finished
//
// Regions are processed concurrently; see [fanout.Parts].
type RangeJob struct {
	spec  RangeSpec
	state jobState
	parts fanout.Parts
	// workers has one element for each worker of parts.
	workers []jobWorker
	regions int
	// outsideRegion is the range of a region that extends beyond spec.Bounds. It is valid if boundsExceeded is true.
	outsideRegion  ports.KeyRange `fp:"shared"`
	boundsExceeded bool
	// sharedRegion holds the keys of a region that has a shared lock. It is valid if sharedFound is true.
	sharedRegion ports.KeyRange `fp:"shared"`
	sharedFound  bool
	// mayBeApplied is true if a request was, or may have been, applied in any region.
	mayBeApplied bool
	// latePrepares lists the ranges that a store may still prepare for a flashback, because an attempt got no response.
	latePrepares []ports.KeyRange `fp:"shared"`
	// unprepared lists the ranges that responded to FlashbackToVersion with FlashbackNotPrepared.
	unprepared []ports.KeyRange `fp:"shared"`
	// skipped lists the keys of completed regions that DeleteRange cannot cover.
	skipped []ports.KeyRange `fp:"shared"`
	sum     Checksum
	failure sm.Failure
}

// Checksum is the result of TiKV's RawChecksum for one or more regions.
type Checksum struct{ XOR, Pairs, Bytes uint64 }

// jobWorker holds one routed call and the storage for its request.
type jobWorker struct {
	call route.Call
	// check runs while call is Ready. The deadline of call limits both.
	check sharedCheck

	// skipped is the region's last possible key if the request leaves it out; see [key.Codec.Fit].
	skipped     []byte                                 `fp:"shared"`
	deleteRange ports.DeleteRangeRequest               `fp:"-"`
	prepare     ports.PrepareFlashbackToVersionRequest `fp:"-"`
	flashback   ports.FlashbackToVersionRequest        `fp:"-"`
	resolve     ports.ResolveLockRequest               `fp:"-"`
	checksum    ports.RawChecksumRequest               `fp:"-"`
}

type jobState uint8

const (
	jobIdle jobState = iota
	jobWorking
	jobFinished
)

var jobStates = [...]string{"idle", "working", "finished"}

// Init prepares the machine, and EventStart starts it.
func (m *RangeJob) Init(spec RangeSpec) {
	*m = RangeJob{spec: spec, parts: m.parts, workers: m.workers[:0]}
	m.parts.Start(spec.Range)
}

// Regions returns the number of completed regions. Rest returns the unfinished parts of the range, in key order.
func (m *RangeJob) Regions() int           { return m.regions }
func (m *RangeJob) Rest() []ports.KeyRange { return m.parts.Rest() } // see Regions

// Outside returns the range, in PD's key space, of the region that failed the job by extending beyond Bounds, and
// whether there was such a region.
func (m *RangeJob) Outside() (ports.KeyRange, bool) { return m.outsideRegion, m.boundsExceeded }

// Shared returns the keys of the region that failed the job by having a shared lock, and whether there was such a
// region.
func (m *RangeJob) Shared() (ports.KeyRange, bool) { return m.sharedRegion, m.sharedFound }

// Late returns the ranges that a store may still prepare for a flashback at any later time, because an attempt got no
// response. The caller owns the slice.
func (m *RangeJob) Late() []ports.KeyRange { return slices.Clone(m.latePrepares) }

// Unprepared returns the ranges that count as completed because their regions were not in a flashback. The caller owns
// the slice.
func (m *RangeJob) Unprepared() []ports.KeyRange { return slices.Clone(m.unprepared) }

// Skipped returns the single keys that count as completed although DeleteRange has left them out. Each is directly
// followed by a region boundary that is not an encoded key, so no range within its region includes it. The caller owns
// the slice.
func (m *RangeJob) Skipped() []ports.KeyRange { return slices.Clone(m.skipped) }

// Changed reports whether a request was, or may have been, applied in any region.
func (m *RangeJob) Changed() bool { return m.mayBeApplied }

// Checksum returns the combined checksum of the regions that have responded.
func (m *RangeJob) Checksum() Checksum { return m.sum }

// Failure returns the reason why the job stopped early, or the zero Failure if it succeeded.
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
		if w := &m.workers[hop-1]; env.Hop(ev) == hopCheck {
			w.check.step(env, ev, out)
		} else {
			w.call.Step(env, ev, out)
		}
		env.Leave()
		m.onCallState(env, ev.Now, hop-1, out)
		m.advance(env, ev.Now, out)
	}
}

// advance assigns regions to idle workers, and finishes the job when no work remains.
func (m *RangeJob) advance(env *sm.Env, now ports.Instant, out *sm.Effects) {
	for m.state == jobWorking && !m.regionLimitReached() {
		i := m.parts.Next(m.spec.Workers)
		if i < 0 {
			break
		}
		if i == len(m.workers) {
			m.workers = append(m.workers, jobWorker{})
		}
		m.start(env, now, i, out)
	}
	if m.state == jobWorking && m.parts.Idle() && (!m.parts.More() || m.regionLimitReached()) {
		m.state = jobFinished
		out.Answer()
	}
}

// regionLimitReached reports whether the job has started as many regions as the spec allows.
func (m *RangeJob) regionLimitReached() bool {
	return m.spec.Regions > 0 && m.parts.Taken() >= m.spec.Regions
}

// start routes a call to the region of worker i's next key.
func (m *RangeJob) start(env *sm.Env, now ports.Instant, i int, out *sm.Effects) {
	w := &m.workers[i]
	call := route.Spec{
		Verb: m.spec.Verb, By: route.ByKey, Key: m.parts.From(i), Deadline: m.spec.Deadline, Attributes: m.spec.Attributes,
	}
	call.GiveUpAfter(now, m.spec.Patience)
	env.Enter(uint8(1 + i))
	w.call.Start(env, now, call, out)
	env.Leave()
	m.onCallState(env, now, i, out)
}

func (m *RangeJob) onCallState(env *sm.Env, now ports.Instant, i int, out *sm.Effects) {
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
	if m.spec.Whole && !m.withinBounds(env, region) {
		m.outsideRegion, m.boundsExceeded = region, true
		m.fail(sm.Failure{Code: sm.FailRejected, Text: "a region has keys outside the range"}, out)
		return
	}
	part := m.parts.Enter(env, i, region)
	if m.spec.Whole {
		// After a merge, several parts of the range lie in one region. Preparing each part separately would write one lock
		// per part, but finishing the flashback removes only the first.
		part = ports.KeyRange{Start: env.Codec.UserBound(nil, region.Start), End: env.Codec.UserBound(nil, region.End)}
	}
	if m.spec.Verb == ports.VerbDeleteRange {
		// TiKV takes an empty end key literally (src/server/service/kv.rs: future_delete_range). It rejects a range that is
		// empty or exceeds the region (components/raftstore/src/store/fsm/apply.rs: handle_delete_range).
		part, w.skipped = env.Codec.Fit(env.Codec.Bounded(part), region.End)
		if part.Empty() {
			m.completeRegion(env, now, i, out)
			return
		}
	}
	if m.spec.RejectShared && !m.checkShared(env, now, i, part, out) {
		return
	}
	env.Enter(uint8(1 + i))
	w.call.Send(env, now, m.request(w, part), out)
	env.Leave()
	if w.call.Sending() { // otherwise the call waits for a slot of the store, and is Ready again
		w.check.state = checkDue
	}
}

// checkShared reports whether worker i's region has passed the check for shared locks. It starts the check if it is
// due, and fails the job if the check has failed.
func (m *RangeJob) checkShared(env *sm.Env, now ports.Instant, i int, keys ports.KeyRange, out *sm.Effects) bool {
	w := &m.workers[i]
	if w.check.state == checkDue {
		env.Enter(uint8(1 + i))
		w.check.start(env, now, keys, w.call.Deadline(), m.spec.Attributes, out)
		env.Leave()
	}
	switch w.check.state {
	case checkFound:
		m.sharedRegion, m.sharedFound = keys, true
		m.fail(sm.Failure{Code: sm.FailRejected, Text: "a region has shared locks"}, out)
	case checkFailed:
		m.fail(w.check.failure, out)
	case checkDue, checkScanning, checkPassed:
	}
	return w.check.state == checkPassed
}

// withinBounds reports whether a region lies entirely within spec.Bounds.
func (m *RangeJob) withinBounds(env *sm.Env, region ports.KeyRange) bool {
	start, end := env.Codec.RegionKey(nil, m.spec.Bounds.Start), env.Codec.RegionBound(nil, m.spec.Bounds.End)
	open := len(m.spec.Bounds.Start) == 0 && env.Codec.Keyspace == nil
	return (open || bytes.Compare(start, region.Start) <= 0) &&
		(len(end) == 0 || len(region.End) > 0 && bytes.Compare(region.End, end) <= 0)
}

func (m *RangeJob) request(w *jobWorker, part ports.KeyRange) ports.Request {
	s := &m.spec
	switch s.Verb {
	case ports.VerbPrepareFlashbackToVersion:
		w.prepare = ports.PrepareFlashbackToVersionRequest{Range: part, StartTS: s.StartTS, Version: s.Version}
		return &w.prepare
	case ports.VerbFlashbackToVersion:
		w.flashback = ports.FlashbackToVersionRequest{
			Range: part, StartTS: s.StartTS, CommitTS: s.CommitTS, Version: s.Version,
		}
		return &w.flashback
	case ports.VerbResolveLock:
		w.resolve = ports.ResolveLockRequest{StartTS: s.StartTS, CommitTS: s.CommitTS}
		return &w.resolve
	case ports.VerbRawChecksum:
		w.checksum = ports.RawChecksumRequest{Ranges: []ports.KeyRange{part}}
		return &w.checksum
	default:
		w.deleteRange = ports.DeleteRangeRequest{Range: part}
		return &w.deleteRange
	}
}

func (m *RangeJob) onResult(env *sm.Env, now ports.Instant, i int, out *sm.Effects) {
	w := &m.workers[i]
	m.mayBeApplied = m.mayBeApplied || w.call.MayBeApplied()
	r := w.call.Result()
	text, ok := m.readReply(r.Reply)
	switch {
	case r.Kind == route.Replied && ok && text == "":
	case r.Kind == route.Replied && ok:
		m.mayBeApplied = m.mayBeApplied || !isAPIVersionError(text)
		m.fail(textFailure(text), out)
		return
	case r.Kind == route.Replied:
		m.fail(sm.Failure{Code: sm.FailProtocol, Text: "the reply does not belong to the request"}, out)
		return
	case m.spec.Verb == ports.VerbFlashbackToVersion && r.Failure.Fault == ports.FaultFlashbackNotPrepared:
		// All regions were prepared earlier. So either an attempt with a lost response has finished this region, or another
		// request has ended its flashback.
		m.unprepared = append(m.unprepared, w.flashback.Range)
	default:
		m.fail(r.Failure, out)
		return
	}
	m.mayBeApplied = true
	m.noteLatePrepare(w)
	m.completeRegion(env, now, i, out)
}

// completeRegion records that worker i's share is done, and continues with the rest of its part.
func (m *RangeJob) completeRegion(env *sm.Env, now ports.Instant, i int, out *sm.Effects) {
	if k := m.workers[i].skipped; len(k) > 0 {
		m.skipped = append(m.skipped, ports.KeyRange{Start: k, End: key.Next(k)})
	}
	m.regions++
	if m.parts.Leave(i) {
		m.start(env, now, i, out)
	}
}

// isAPIVersionError reports whether TiKV rejected a request for an API version mismatch. That check runs before
// anything is applied (src/storage/mod.rs: check_api_version_ranges).
func isAPIVersionError(text string) bool {
	return strings.HasPrefix(text, "Key mode mismatched") || strings.HasPrefix(text, "Api version in request") ||
		strings.Contains(text, "InvalidKeyRangeMode {") || strings.Contains(text, "InvalidKeyMode {") ||
		strings.Contains(text, "ApiVersionNotMatched {")
}

// noteLatePrepare records the worker's range if an attempt to prepare it may still be executed.
func (m *RangeJob) noteLatePrepare(w *jobWorker) {
	if m.spec.Verb == ports.VerbPrepareFlashbackToVersion && (w.call.Sending() || w.call.MayBeApplied()) {
		m.latePrepares = append(m.latePrepares, w.prepare.Range)
	}
}

// readReply returns the error text of a reply, and adds a region's checksum to the total. ok is false if the reply does
// not match the request.
func (m *RangeJob) readReply(reply ports.Reply) (text string, ok bool) {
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
			m.mayBeApplied = m.mayBeApplied || w.call.Sending() || w.call.MayBeApplied()
			m.noteLatePrepare(w)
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
		workers[i].skipped = m.workers[i].skipped
		m.workers[i].check.cloneInto(&workers[i].check)
	}
	*dst = *m
	dst.parts, dst.workers, dst.latePrepares = parts, workers, slices.Clone(m.latePrepares)
	dst.unprepared, dst.skipped = slices.Clone(m.unprepared), slices.Clone(m.skipped)
}

// Fingerprint implements [sm.Machine].
func (m *RangeJob) Fingerprint(h *sm.Hash) {
	s := &m.spec
	h.Uint(uint64(s.Verb))
	h.TS(s.StartTS)
	h.TS(s.CommitTS)
	h.TS(s.Version)
	h.Range(s.Range)
	h.Bool(s.Whole)
	h.Range(s.Bounds)
	h.Bool(s.RejectShared)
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
		h.Bytes(m.workers[i].skipped)
		m.workers[i].check.fingerprint(h)
	}
	h.Int(m.regions)
	h.Range(m.outsideRegion)
	h.Bool(m.boundsExceeded)
	h.Range(m.sharedRegion)
	h.Bool(m.sharedFound)
	h.Bool(m.mayBeApplied)
	for _, list := range [...][]ports.KeyRange{m.latePrepares, m.unprepared, m.skipped} {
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
