package watch

import (
	"bytes"
	"slices"

	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// stall is the state of the search for locks in spans whose resolved timestamps do not advance. The search resolves the
// locks of dead clients, which a store never does by itself. It also finds the timestamp up to which a new scan
// resolves the spans.
//
//	waiting ──a span is stalled──▶ fetching ──timestamp──▶ searching ──result──▶ waiting
type stall struct {
	state stallState
	// backoff is the number of ticks until the next search may begin.
	backoff uint8
	// searches run concurrently in the state searching, each on a share of the ranges.
	searches []search
	// ranges lists the runs of adjacent spans that the search covers, in key order.
	ranges []ports.KeyRange `fp:"shared"`
	// blocker is a prewrite of the oldest live transaction that the last search has found, or zero.
	blocker prewrite
}

type stallState uint8

const (
	stallWaiting stallState = iota
	stallFetching
	stallSearching
)

const (
	// stallTicks is how long a span's resolved timestamp may stay unchanged before a search, and the age at which a
	// repeated one is overdue. It exceeds the default TTL of a lock, and the usual lag of resolved timestamps with API v2.
	// It is also the interval at which a live blocking transaction is checked.
	stallTicks = 4
	// searchBackoff is the number of ticks between searches, unless the same live transaction keeps blocking the watch. It
	// exceeds the stores' default interval of resolved timestamps.
	searchBackoff = 2
	// maxProbedTxns limits the number of other transactions that a search checks in addition to the blocker.
	maxProbedTxns = 16
	// maxSearches is the number of concurrent searches: 1,000 stalled regions a second at a round trip of 30 ms. Each gets
	// at least searchRanges ranges, and a range has at most rangeSpans spans, which takes a second at 30 ms.
	maxSearches  = 32
	searchRanges = 4
	rangeSpans   = 8
)

// isStalled reports whether a span needs a search for locks. A span that only waits for its store's next resolved
// timestamp needs none, however long the store's interval is. An overdue span needs one even if it has just advanced:
// otherwise each of several old locks would delay the watch by stallTicks more.
func (w *Watch) isStalled(s *span) bool {
	if s.idle < stallTicks && !s.overdue || s.resolved >= w.buffer.ceiling {
		return false
	}
	return s.interrupted || s.blocked || s.state == spanLive && s.idle > w.silenceLimit(s)
}

// stalledRanges returns the key ranges of the stalled spans whose resolved timestamps are less than below. Up to
// rangeSpans adjacent spans form one range. It leaves out the spans that are being located or scanned, because their
// new registrations may still advance them.
func (w *Watch) stalledRanges(below ports.Timestamp) (ranges []ports.KeyRange) {
	count := 0
	for _, s := range w.spans.inOrder() {
		if s.state == spanLocating || s.state == spanScanning || s.resolved >= below || !w.isStalled(s) {
			continue
		}
		if last := len(ranges) - 1; count%rangeSpans != 0 && bytes.Equal(ranges[last].End, s.keys.Start) {
			ranges[last].End = s.keys.End
		} else {
			ranges = append(ranges, s.keys)
		}
		count++
	}
	return ranges
}

// tickStall begins a search if a span is stalled. While a live transaction is known to block the watch, the spans that
// have reached its start_ts are not searched: such a search would read all of the transaction's locks again.
func (w *Watch) tickStall(env *sm.Env, now ports.Instant, out *sm.Effects) {
	st := &w.stall
	if st.backoff > 0 {
		st.backoff--
	}
	if st.state != stallWaiting || st.backoff > 0 {
		return
	}
	st.ranges = w.stalledRanges(noLimit)
	if len(st.ranges) == 0 {
		st.blocker = prewrite{}
		return
	}
	if st.blocker.startTS != 0 {
		st.ranges = w.stalledRanges(st.blocker.startTS)
	}
	st.state = stallFetching
	w.startFetch(env, now, out)
}

// startSearch starts the search for locks up to maxTS. maxTS is fetched from PD instead of being estimated, because a
// store rejects a timestamp that PD has not reached.
func (w *Watch) startSearch(env *sm.Env, now ports.Instant, maxTS ports.Timestamp, out *sm.Effects) {
	var ranges []ports.KeyRange
	for _, p := range w.probedPrewrites() {
		ranges = append(ranges, ports.KeyRange{Start: p.key, End: key.Next(p.key)})
	}
	w.stall.state = stallSearching
	ranges = append(ranges, w.stall.ranges...)
	for share := range slices.Chunk(ranges, max(searchRanges, (len(ranges)+maxSearches-1)/maxSearches)) {
		n := len(w.stall.searches)
		w.stall.searches = append(w.stall.searches, search{})
		env.Enter(uint8(hopSearches + n))
		w.stall.searches[n].start(env, now, share, maxTS, w.spec.Attributes, out)
		env.Leave()
	}
	w.onSearchState(out)
}

// probedPrewrites returns the prewrites that a search checks one by one while a live transaction blocks the watch. The
// first is the blocker's. With FirstCommit, one prewrite of each other transaction follows, up to maxProbedTxns:
// resolving a dead client's lock may commit that transaction, which ends the watch despite the blocker.
func (w *Watch) probedPrewrites() []prewrite {
	if w.stall.blocker.startTS == 0 {
		return nil
	}
	probed := []prewrite{w.stall.blocker}
	if w.spec.Mode != FirstCommit {
		return probed
	}
	for _, s := range w.spans.inOrder() {
		for p := range s.prewrites.all() {
			if len(probed) <= maxProbedTxns {
				probed = addTxn(probed, prewrite{startTS: p.StartTS, key: p.Key})
			}
		}
	}
	return probed
}

func (w *Watch) stepSearch(env *sm.Env, ev *ports.Event, n int, out *sm.Effects) {
	env.Enter(uint8(hopSearches + n))
	w.stall.searches[n].step(env, ev, out)
	env.Leave()
}

// combinedFindings returns the findings of all searches, or false if one is not done.
func (st *stall) combinedFindings() (all findings, done bool) {
	all.lockFree = noLimit
	for i := range st.searches {
		s := &st.searches[i]
		if !s.done() {
			return all, false
		}
		all.lockFree = min(all.lockFree, s.lockFree)
		all.addBlocker(s.blocker)
		if s.failure.OrZero().Failed() {
			all.failure = s.failure
		}
	}
	return all, true
}

// onSearchState handles the result of the search, if it has one. After a failure the spans are still stalled, and are
// searched again.
func (w *Watch) onSearchState(out *sm.Effects) {
	result, done := w.stall.combinedFindings()
	if !done {
		return
	}
	next := stall{backoff: searchBackoff, blocker: w.stall.blocker}
	if result.failure.OrZero().Failed() {
		w.notify(Notice{Kind: NoticeUnresolved, Failure: result.failure.OrZero()})
		w.endCatchUpAt(w.spans.lowest())
		w.stall = next
		return
	}
	if result.blocker.startTS != 0 && result.blocker.startTS == next.blocker.startTS {
		w.notify(Notice{Kind: NoticeBlocked, StartTS: next.blocker.startTS})
		next.backoff = stallTicks
		w.endCatchUpAt(next.blocker.startTS)
	}
	next.blocker = result.blocker
	for i, s := range w.spans.inOrder() {
		if result.lockFree > s.resolved && w.isStalled(s) && covers(w.stall.ranges, s.keys) {
			w.rescan(i, result.lockFree, out)
		}
	}
	w.stall = next
}

// covers reports whether one of the ranges, which are in key order, contains all of r.
func covers(ranges []ports.KeyRange, r ports.KeyRange) bool {
	i, found := slices.BinarySearchFunc(ranges, r.Start, func(c ports.KeyRange, start []byte) int {
		return bytes.Compare(c.Start, start)
	})
	if !found {
		i--
	}
	return i >= 0 && (len(ranges[i].End) == 0 || len(r.End) > 0 && bytes.Compare(r.End, ranges[i].End) <= 0)
}

// rescan registers stalled span i again, so that the new scan resolves it up to lockFree.
//
// If the store's resolved timestamp is blocked although the search has found no lock there, the store tracks a stale
// lock (delegate.rs: sink_data). DeleteRange leaves such locks, and so does the rollback of a secondary whose start_ts
// equals a commit_ts of its key (txn/actions/check_txn_status.rs: make_rollback).
func (w *Watch) rescan(i int, lockFree ports.Timestamp, out *sm.Effects) {
	s := &w.spans.all[i]
	firstSearch := s.lockFree <= s.resolved
	s.lockFree = max(s.lockFree, lockFree)
	mayAdvance := !s.blocked || s.idle < stallTicks
	if s.state == spanLive && mayAdvance && firstSearch {
		return // the store has until the next search to send a resolved timestamp
	}
	s.idle = 0
	s.failures = 0
	if s.state == spanLive {
		s.staleLock = s.blocked
		w.deregister(i, out)
		w.spans.enqueue(i)
	}
	if s.state == spanBackoff {
		w.spans.enqueue(i)
	}
}

func (w *Watch) cancelSearch(env *sm.Env, now ports.Instant, out *sm.Effects) {
	for n := range w.stall.searches {
		w.stepSearch(env, &ports.Event{Kind: ports.EventCancel, Now: now}, n, out)
	}
	w.stall = stall{}
}
