package watch

import (
	"bytes"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/tikvx/tikvx/core/gc"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// Flashback is the record that a flashback leaves in PD for the watches that can miss its writes.
//
// A flashback locks only one key of each region, the first that it changes, and a registration's resolved timestamp
// waits only for the locks in its own range. A watch that begins within a region can therefore pass the flashback's
// commit_ts before the writes arrive. A scan from such a position omits them.
//
// The record is the name of a GC barrier at [ports.MaxTimestamp], which holds nothing back. Unlike a key in etcd, a
// barrier can be stored in every supported PD. docs/internals/formats.md specifies the name.
type Flashback struct {
	// Range is a part of the job, in stored keys. No region that the job has closed spans one of its bounds.
	Range ports.KeyRange
	// StartTS and CommitTS are the job's. Until is a timestamp from after its last write, or 0 while it writes.
	StartTS, CommitTS, Until ports.Timestamp
}

const (
	// FlashbackJobPrefix and the job's start_ts begin the names of the barriers that an unfinished flashback has.
	FlashbackJobPrefix = "flashback-"
	flashbackPrefix    = "restored-"
)

// Name returns the name of the record's barrier.
func (f Flashback) Name() string {
	return fmt.Sprintf("%s%d-%d-%d-%x-%x",
		flashbackPrefix, uint64(f.StartTS), uint64(f.CommitTS), uint64(f.Until), f.Range.Start, f.Range.End)
}

// ParseFlashback returns the record that a barrier holds. It reports false for any other barrier.
func ParseFlashback(b ports.Barrier) (Flashback, bool) {
	fields := strings.Split(strings.TrimPrefix(b.Name, flashbackPrefix), "-")
	if b.TS != ports.MaxTimestamp || len(fields) != 5 {
		return Flashback{}, false
	}
	f := Flashback{
		StartTS: parseTimestamp(fields[0]), CommitTS: parseTimestamp(fields[1]), Until: parseTimestamp(fields[2]),
		Range: ports.KeyRange{Start: parseHex(fields[3]), End: parseHex(fields[4])},
	}
	return f, f.Name() == b.Name // a malformed field does not print as it was read
}

func parseTimestamp(text string) ports.Timestamp {
	n, _ := strconv.ParseUint(text, 10, 64)
	return ports.Timestamp(n)
}

func parseHex(text string) (data []byte) {
	for ; len(text) >= 2; text = text[2:] {
		n, _ := strconv.ParseUint(text[:2], 16, 8)
		data = append(data, byte(n))
	}
	return data
}

// IsObsolete reports whether no watch needs the record in a GC state: GC has passed all positions that it concerns. A
// record without an end is obsolete if its job has no barrier, as after an older release has finished the job.
func (f Flashback) IsObsolete(state *ports.GCState) bool {
	if f.Until != 0 {
		return f.Until < state.GCSafePoint
	}
	job := FlashbackJobPrefix + strconv.FormatUint(uint64(f.StartTS), 10)
	return !slices.ContainsFunc(state.Barriers, func(b ports.Barrier) bool {
		return b.Name == job || strings.HasPrefix(b.Name, job+"-")
	})
}

// spoils reports whether a scan from checkpoint can lack writes of the flashback, if the watched range begins at the
// stored key start. Only a range that begins within a region lacks the region's lock but has changed keys.
func (f Flashback) spoils(start []byte, checkpoint ports.Timestamp) bool {
	return f.Range.Contains(start) && !bytes.Equal(start, f.Range.Start) &&
		checkpoint >= f.CommitTS && (f.Until == 0 || checkpoint <= f.Until)
}

// flashbackCheck compares the checkpoints of the first span's finished scans with the [Flashback] records. A write that
// the scan has missed was made before the scan ended, and its record was stored before that. The registration reports
// a later write, and [Watch.keeps] notices that it is late.
//
// A checkpoint that passes goes on to the [safePointCheck]. In this order, a record that has been removed is covered by
// the GC safe point.
//
//	idle ──a scan has ended──▶ asking ──the barriers──▶ idle
//	                             └──a failure──▶ paused ──tick──▶ idle
type flashbackCheck struct {
	state flashbackState
	// gen is the generation of the request in flight. fallback replaces that request if PD has no GC states.
	gen      uint32
	fallback gc.Fallback
	// checkpoints have not passed yet. The request in flight was sent after the scans of the first asked ones.
	checkpoints []ports.Timestamp
	asked       int
}

type flashbackState uint8

const (
	flashbackIdle flashbackState = iota
	flashbackAsking
	flashbackPaused
)

func barriersRequest() *ports.AdminRequest {
	return &ports.AdminRequest{Kind: ports.AdminGCState, Keyspace: ports.NullKeyspace, Barriers: true}
}

// limit returns the lowest checkpoint that has not passed, or noLimit.
func (c *flashbackCheck) limit() ports.Timestamp {
	if len(c.checkpoints) == 0 {
		return noLimit
	}
	return slices.Min(c.checkpoints)
}

func (c *flashbackCheck) tick() {
	if c.state == flashbackPaused {
		c.state = flashbackIdle
	}
}

// checkScan schedules the checks of a span's scan, which has just ended.
func (w *Watch) checkScan(s *span) {
	if w.spec.ChecksFlashbacks && len(s.keys.Start) > 0 && bytes.Equal(s.keys.Start, w.spec.Range.Start) {
		w.flashbacks.checkpoints = append(w.flashbacks.checkpoints, s.resolved)
		return
	}
	w.safePoint.add(s.resolved)
}

// askFlashbacks requests the barriers from PD, if a checkpoint waits for that.
func (w *Watch) askFlashbacks(env *sm.Env, now ports.Instant, out *sm.Effects) {
	c := &w.flashbacks
	if c.state != flashbackIdle || len(c.checkpoints) == 0 {
		return
	}
	env.Enter(hopFlashbacks)
	tok := env.Token()
	env.Leave()
	c.state = flashbackAsking
	c.gen = tok.Gen
	c.asked = len(c.checkpoints)
	out.Administer(tok, barriersRequest(), now.Add(env.Knobs.PDTimeout))
}

func (w *Watch) stepFlashbacks(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	c := &w.flashbacks
	env.Enter(hopFlashbacks)
	defer env.Leave()
	switch {
	case c.state != flashbackAsking:
		return
	case !c.fallback.Done():
		c.fallback.Step(env, ev, out)
	case ev.Tok.Gen != c.gen, ev.Kind != ports.EventPlaced && ev.Kind != ports.EventRefused:
		return
	case gc.FallsBack(ports.AdminGCState, ev):
		c.fallback.Start(env, ev.Now, barriersRequest(), ev.Now.Add(max(stepTimeout, env.Knobs.PDTimeout)), out)
	default:
		w.onBarriers(env, ev)
		return
	}
	if c.fallback.Done() {
		w.onBarriers(env, c.fallback.Result())
	}
}

// onBarriers handles the result of the request. A PD that cannot list barriers cannot run a flashback either.
func (w *Watch) onBarriers(env *sm.Env, ev *ports.Event) {
	switch reply := ev.Admin; {
	case reply != nil && reply.Refusal == ports.AdminAccepted:
		w.compareFlashbacks(env, &reply.GC)
	case reply != nil && reply.Refusal == ports.AdminRefusedNoEtcd, ev.Cause.Kind == ports.CauseUnimplemented:
		w.compareFlashbacks(env, &ports.GCState{})
	default:
		f := sm.Failure{Code: sm.FailDeadline, Cause: ev.Cause, Wait: sm.Wait{PD: sm.WaitAdmin}}
		isFinal := ev.Cause.Kind == ports.CauseRejected || ev.Cause.Kind == ports.CauseOtherCluster
		if isFinal && !w.allowRetry(ev.Now, ev.Cause) {
			f.Code = sm.FailRejected
			w.fail(f)
			return
		}
		w.flashbacks.state = flashbackPaused
		w.notify(Notice{Kind: NoticeUnavailable, Failure: &f})
	}
}

// compareFlashbacks fails the watch if a flashback spoils one of the checkpoints, and otherwise lets them pass.
func (w *Watch) compareFlashbacks(env *sm.Env, state *ports.GCState) {
	c, start := &w.flashbacks, env.Codec.Stored(w.spec.Range).Start
	asked := c.checkpoints[:c.asked]
	for _, b := range state.Barriers {
		f, isRecord := ParseFlashback(b)
		// A job closes all its regions before it takes its commit_ts, so a later snapshot has waited for its writes.
		isInSnapshot := w.spec.Mode == AfterSnapshot && f.CommitTS <= w.spec.After
		if !isRecord || isInSnapshot || f.IsObsolete(state) {
			continue
		}
		if slices.ContainsFunc(asked, func(at ports.Timestamp) bool { return f.spoils(start, at) }) {
			w.fail(sm.Failure{
				Code: sm.FailTooOld,
				Text: "the position lies within a flashback, whose writes the watch can have missed; " +
					"scan the range again when the flashback has ended",
			})
			return
		}
	}
	w.safePoint.add(slices.Min(asked))
	*c = flashbackCheck{checkpoints: c.checkpoints[c.asked:]}
}

func (c *flashbackCheck) fingerprint(h *sm.Hash) {
	h.Uint(uint64(c.state))
	h.Gen(c.gen)
	c.fallback.Fingerprint(h)
	h.Int(len(c.checkpoints))
	for _, at := range c.checkpoints {
		h.TS(at)
	}
	h.Int(c.asked)
}
