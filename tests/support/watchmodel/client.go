package watchmodel

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/core/watch"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/support/smtest"
)

// changeSize is the size of each change of the model in the watch's buffer.
const changeSize = 128 + 3

// request is a locator's or a search's request in flight.
type request struct {
	tok    ports.Tok
	store  ports.StoreID
	region ports.RegionVersion
	// search is nil for a locator.
	search *ports.ScanLockRequest
}

// state is the cluster with the watch and its caller.
type state struct {
	cluster
	machine watch.Watch
	env     sm.Env
	// cached has the regions that env shows to the machine.
	cached   []region
	requests []request
	tick     ports.Tok
	// through is the Through of the last batch. busy is set from a batch until the caller demands the next one.
	through ports.Timestamp
	busy    bool
	disk    disk
	// violation is the first broken invariant.
	violation string
}

func newState(config *Config) *state {
	knobs := sm.DefaultKnobs()
	s := &state{cluster: newCluster(config), env: sm.Env{Knobs: &knobs, Stores: smtest.Up(1, 2), Txns: smtest.Txns{}}}
	s.through = s.now
	s.loadRegions()
	s.machine.Init(watch.Spec{
		Range: ports.KeyRange{Start: []byte("a"), End: []byte("q")}, After: s.now, Buffer: s.buffer(),
		Spills: config.Spills,
	})
	s.post(ports.Event{Kind: ports.EventStart})
	return s
}

func (s *state) buffer() int { return cmp.Or(s.config.Room, 1000) * changeSize }

func (s *state) clone() *state {
	d := &state{
		cluster: s.cluster.clone(), env: s.env, cached: s.cached, requests: slices.Clone(s.requests), tick: s.tick,
		through: s.through, busy: s.busy, disk: s.disk,
	}
	s.machine.CloneInto(&d.machine)
	return d
}

func (s *state) fingerprint() uint64 {
	h := sm.NewHash()
	s.machine.Fingerprint(h)
	s.cluster.fingerprint(h)
	fingerprintRegions(h, s.cached)
	for _, r := range s.requests {
		h.Gen(r.tok.Gen)
		h.Version(r.region)
	}
	h.Bool(s.busy)
	s.disk.fingerprint(h)
	return h.Sum()
}

func (s *state) violate(format string, args ...any) {
	s.violation = cmp.Or(s.violation, fmt.Sprintf(format, args...))
}

// loadRegions brings the region cache up to date.
func (s *state) loadRegions() {
	var view smtest.Regions
	for _, r := range s.regions {
		view = append(view, &sm.Region{Region: r.describe(), Expiry: ports.Never})
	}
	s.cached, s.env.Regions = s.regions, view
}

// post steps the machine with an event. It then delivers the responses that the model gives at once instead of as steps
// of the search, such as timestamps and lookups.
func (s *state) post(first ports.Event) {
	const maxEvents = 1000
	events := []ports.Event{first}
	for n := 0; n < len(events) && s.violation == ""; n++ {
		if n == maxEvents {
			s.violate("the machine spins: %s", &s.machine)
		}
		var out sm.Effects
		s.env.SafePoint = sm.SafePoint{Checked: true, TS: s.safePoint, Until: ports.Never}
		s.machine.Step(&s.env, &events[n], &out)
		for i := range out.List {
			events = s.perform(&out.List[i], events)
		}
		if batch, ok := s.machine.TakeBatch(); ok {
			s.onBatch(batch)
			if !s.config.SlowCaller {
				events = append(events, s.demand(false))
			}
		}
		s.checkMemory()
	}
}

func (s *state) onBatch(batch watch.Batch) {
	if s.busy {
		s.violate("a batch without a demand")
	}
	s.busy = true
	s.disk.pending = batch.Action
	switch batch.Action {
	case watch.Yield:
		s.checkBatch(batch)
	case watch.Spill:
		s.spill(batch)
	case watch.Read:
		s.disk.through = batch.Through
	}
}

// demand ends the caller's work on a batch. If fails is set, the disk fails for it.
func (s *state) demand(fails bool) ports.Event {
	s.busy = false
	d := s.disk.finish(fails)
	return ports.Event{Kind: ports.EventLearn, Fact: &ports.Fact{Kind: ports.FactValue, Value: &d}}
}

// checkMemory compares the watch's memory with its buffer. A catch-up can take twice that, and a message of each store.
func (s *state) checkMemory() {
	limit := s.buffer()
	if s.config.Spills {
		limit = 2*limit + 2*stores*changeSize
	}
	if used := s.machine.Buffered(); used > limit {
		s.violate("the watch holds %d bytes, and its buffer has %d", used, s.buffer())
	}
}

// perform performs an effect, and appends its immediate response to events.
func (s *state) perform(e *sm.Effect, events []ports.Event) []ports.Event {
	n := slices.IndexFunc(s.feeds, func(f feed) bool { return f.stream == e.Stream })
	switch e.Kind {
	case sm.EffectTimestamp:
		if s.config.Spills && len(s.feeds) == 0 {
			s.disk.began = s.now
		}
		return append(events, ports.Event{Kind: ports.EventTimestamp, Tok: e.Tok, TS: s.now})
	case sm.EffectArm:
		if e.Pause != "" {
			return append(events, ports.Event{Kind: ports.EventTimer, Tok: e.Tok})
		}
		s.tick = e.Tok
	case sm.EffectAsk:
		s.loadRegions()
		return append(events, ports.Event{Kind: ports.EventTell, Tok: e.Tok})
	case sm.EffectProbe:
		return append(events, ports.Event{Kind: ports.EventProbed, Tok: e.Tok})
	case sm.EffectSend:
		if q, ok := e.Request.(*ports.CheckTxnStatusRequest); ok {
			alive := &ports.CheckTxnStatusReply{TTL: lockTTL, Lock: &ports.Lock{StartTS: q.LockTS, TTL: lockTTL}}
			return append(events, ports.Event{Kind: ports.EventReply, Tok: e.Tok, Reply: alive})
		}
		search, _ := e.Request.(*ports.ScanLockRequest)
		s.requests = append(s.requests, request{e.Tok, e.To.Store, e.Header.Region, search})
	case sm.EffectOpenFeed:
		s.feeds = append(s.feeds, feed{store: e.To.Store, stream: e.Stream})
	case sm.EffectCancel:
		if n >= 0 {
			s.feeds = slices.Delete(s.feeds, n, n+1)
		}
	case sm.EffectRegister:
		r := e.Registration
		if r.Region == 0 { // the store answers a ping
			s.feeds[n].unread = true
			tok := ports.Tok{Gen: uint32(e.Stream)}
			return append(events, ports.Event{Kind: ports.EventReply, Tok: tok, Reply: &ports.FeedReply{}})
		}
		s.feeds[n].requests = append(s.feeds[n].requests, registration{
			id: r.FeedID, version: r.Epoch.Version, start: r.Range.Start[0], end: r.Range.End[0], checkpoint: r.Checkpoint,
		})
	case sm.EffectDeregister:
		s.feeds[n].requests = append(s.feeds[n].requests, registration{id: e.Registration.FeedID, ends: true})
	case sm.EffectMore:
		s.feeds[n].unread = false
	case sm.EffectLearn, sm.EffectAnswer:
	case sm.EffectQuery, sm.EffectTell, sm.EffectForget, sm.EffectSafePoint, sm.EffectAdminister, sm.EffectOpen:
		s.violate("unexpected effect of kind %d", e.Kind)
	}
	return events
}

// serve makes a store answer a request.
func (s *state) serve(i int) {
	r := s.requests[i]
	s.requests = slices.Delete(s.requests, i, i+1)
	var header ports.ReplyHeader
	if !s.serves(r.store, r.region.ID, r.region.Epoch.Version) {
		header.Fault = &ports.RegionFault{Kind: ports.FaultEpochNotMatch}
	}
	var reply ports.Reply = &ports.RawScanReply{ReplyHeader: header}
	if r.search != nil {
		reply = &ports.ScanLockReply{ReplyHeader: header, Locks: s.scanLocks(r.search)}
	}
	s.post(ports.Event{Kind: ports.EventReply, Tok: r.tok, Reply: reply})
}

// receive delivers a feed's next event.
func (s *state) receive(f *feed) {
	e := f.events[0]
	f.events = f.events[1:]
	f.unread = true
	s.post(ports.Event{Kind: ports.EventReply, Tok: ports.Tok{Gen: uint32(f.stream)}, Reply: s.message(e)})
}

// breakFeed ends a feed, and loses its messages in flight.
func (s *state) breakFeed(n int) {
	s.breaks++
	tok := ports.Tok{Gen: uint32(s.feeds[n].stream)}
	s.feeds = slices.Delete(s.feeds, n, n+1)
	s.post(ports.Event{Kind: ports.EventLost, Tok: tok, Cause: ports.Cause{Kind: ports.CauseConnection}})
}

// checkBatch compares a batch with the transactions that have a commit timestamp in its interval, whether or not their
// keys are committed yet.
func (s *state) checkBatch(batch watch.Batch) {
	var want, got []string
	for ts := s.through + 1; ts <= min(batch.Through, s.now); ts++ {
		for _, w := range s.writes {
			if t := s.txns[w.txn]; t.commitTS == ts {
				want = append(want, fmt.Sprintf("%c=%s@%d-%d", w.key, value(w, w.flushes), t.startTS, ts))
			}
		}
	}
	for _, c := range batch.Changes {
		got = append(got, fmt.Sprintf("%s=%s@%d-%d", c.Key, c.Value, c.StartTS, c.CommitTS))
	}
	switch {
	case len(s.disk.changes) > 0 && len(s.feeds) > 0:
		s.violate("a feed is open while the application processes a backlog")
	case batch.Through <= s.through || batch.Through > s.now:
		s.violate("a batch through %d follows one through %d, at %d", batch.Through, s.through, s.now)
	case !slices.Equal(got, want):
		s.violate("the batch from %d through %d has %v, want %v", s.through, batch.Through, got, want)
	}
	s.through = batch.Through
}

// checkEnd checks the reason why the watch has ended.
func (s *state) checkEnd() {
	if f := s.machine.Failure(); f.Failed() {
		if f.Code != sm.FailTooOld || s.safePoint <= s.through {
			s.violate("the watch failed at %d with code %d: %s", s.through, f.Code, f.Text)
		}
		return
	}
	commitTS, _ := s.machine.Oversize()
	t := slices.IndexFunc(s.txns, func(t txn) bool { return t.commitTS == commitTS })
	if t < 0 || len(s.config.Txns[t].Keys)*changeSize <= s.buffer() || s.through != commitTS-1 {
		s.violate("the watch ended at %d, since the commit at %d is too large", s.through, commitTS)
	}
}
