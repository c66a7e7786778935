package watch

import (
	"bytes"
	"slices"

	"github.com/tikvx/tikvx/core/backoff"
	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/core/lock"
	"github.com/tikvx/tikvx/core/route"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// search is a child machine that looks for the prewrites of puts and deletes in some ranges, one page of locks at a
// time. It resolves those of finished and expired transactions. Other locks, such as pessimistic ones, do not hold back
// a change feed: their transactions will commit above the search's timestamp, or change nothing.
//
//	done ──start──▶ scanning ──a page with prewrites──▶ resolving
//	  ▲              │  ▲                                   │
//	  └─no keys left─┘  └───────────────────────────────────┘
type search struct {
	state searchState
	// ranges lists the ranges that are not finished. from is the key at which the search continues in the first of them.
	// pageEnd is the end of the range that was requested last.
	ranges        []ports.KeyRange `fp:"shared"`
	from, pageEnd []byte           `fp:"shared"`
	maxTS         ports.Timestamp
	attributes    ports.Attributes
	call          route.Call
	resolver      lock.Resolver
	// page holds one prewrite of each transaction whose locks are being resolved.
	page []prewrite
	findings
}

// findings is the result of a search.
type findings struct {
	// lockFree is the lowest start_ts of the prewrites that were found, or maxTS if there were none. No commit at or below
	// lockFree is pending in the ranges. blocker is a prewrite of the oldest live transaction, or zero.
	lockFree ports.Timestamp
	blocker  prewrite
	failure  sm.FailureRef
}

// addBlocker records p, which may be zero, if its transaction is the oldest live one so far.
func (f *findings) addBlocker(p prewrite) {
	if p.startTS != 0 && (f.blocker.startTS == 0 || p.startTS < f.blocker.startTS) {
		f.blocker = p
	}
}

type searchState uint8

const (
	searchDone searchState = iota
	searchScanning
	searchResolving
)

// These hops identify the children of a search in event tokens.
const (
	hopScanLock = 1 + iota
	hopResolver
)

// lockPage is the number of locks in a page: 17,000 a second at 30 ms, for each search, if all must be resolved.
const lockPage = 1024

// prewrite identifies the lock of a put or a delete.
type prewrite struct {
	startTS ports.Timestamp
	key     []byte `fp:"shared"`
}

// addTxn appends a copy of p, unless the list has a prewrite of the same transaction.
func addTxn(list []prewrite, p prewrite) []prewrite {
	if slices.ContainsFunc(list, func(other prewrite) bool { return other.startTS == p.startTS }) {
		return list
	}
	return append(list, prewrite{startTS: p.startTS, key: bytes.Clone(p.key)})
}

func (s *search) done() bool { return s.state == searchDone }

// start begins to search ranges, which must not be empty, for prewrites with a start_ts up to maxTS.
func (s *search) start(
	env *sm.Env, now ports.Instant, ranges []ports.KeyRange, maxTS ports.Timestamp, a ports.Attributes, out *sm.Effects,
) {
	*s = search{ranges: ranges, from: ranges[0].Start, maxTS: maxTS, attributes: a, lockFree: maxTS}
	s.scanPage(env, now, out)
}

func (s *search) step(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	cancelled := ev.Kind == ports.EventCancel
	switch {
	case s.state == searchScanning && (cancelled || env.Hop(ev) == hopScanLock):
		env.Enter(hopScanLock)
		s.call.Step(env, ev, out)
		env.Leave()
		s.onCallState(env, ev.Now, out)
	case s.state == searchResolving && (cancelled || env.Hop(ev) == hopResolver):
		env.Enter(hopResolver)
		s.resolver.Step(env, ev, out)
		env.Leave()
		s.onResolverState(env, ev.Now, out)
	}
}

// scanPage requests the next page, or ends the search after the last range.
func (s *search) scanPage(env *sm.Env, now ports.Instant, out *sm.Effects) {
	if len(s.ranges) == 0 {
		s.state = searchDone
		return
	}
	s.state = searchScanning
	spec := route.Spec{
		Verb: ports.VerbScanLock, By: route.ByKey, Key: s.from, Deadline: ports.Never, Attributes: s.attributes,
	}
	spec.GiveUpAfter(now, stepTimeout)
	env.Enter(hopScanLock)
	s.call.Start(env, now, spec, out)
	env.Leave()
	s.onCallState(env, now, out)
}

func (s *search) onCallState(env *sm.Env, now ports.Instant, out *sm.Effects) {
	if s.call.State() == route.Ready {
		s.pageEnd = s.ranges[0].End
		if end := env.Codec.UserBound(nil, s.call.Region().Range.End); len(end) > 0 && s.ranges[0].Contains(end) {
			s.pageEnd = end
		}
		keys := ports.KeyRange{Start: s.from, End: s.pageEnd}
		request := &ports.ScanLockRequest{Range: keys, MaxTS: s.maxTS, Limit: lockPage}
		env.Enter(hopScanLock)
		s.call.Send(env, now, request, out)
		env.Leave()
	}
	if s.call.State() != route.Finished {
		return
	}
	result := s.call.Result()
	switch reply, ok := result.Reply.(*ports.ScanLockReply); {
	case result.Kind != route.Replied:
		s.fail(result.Failure)
	case ok && reply.Err == nil:
		s.onPage(env, now, reply.Locks, out)
	case ok && reply.Err.Kind == ports.KeyLocked:
		// A prewrite is in flight, and its lock exists only in the store's memory so far (src/storage/mod.rs: scan_lock).
		env.Enter(hopScanLock)
		s.call.Pause(env, now, backoff.TxnLock, 0, out)
		env.Leave()
		s.onCallState(env, now, out)
	default:
		s.fail(sm.Failure{Code: sm.FailRejected, Text: "a store has rejected a scan for locks; check the stores' logs"})
	}
}

func (s *search) onPage(env *sm.Env, now ports.Instant, locks []ports.Lock, out *sm.Effects) {
	s.skipPage(locks)
	var prewrites []ports.Lock
	s.page = nil
	for i := range locks {
		if l := &locks[i]; l.Kind == ports.KindPut || l.Kind == ports.KindDelete {
			prewrites = append(prewrites, *l)
			s.page = addTxn(s.page, prewrite{startTS: l.StartTS, key: l.Key})
			s.lockFree = min(s.lockFree, l.StartTS)
		}
	}
	if len(prewrites) == 0 {
		s.scanPage(env, now, out)
		return
	}
	s.state = searchResolving
	spec := lock.Spec{Purpose: lock.Write, Attributes: s.attributes, Deadline: ports.Never, CallTimeout: stepTimeout}
	env.Enter(hopResolver)
	s.resolver.Start(env, now, spec, prewrites, out)
	env.Leave()
	s.onResolverState(env, now, out)
}

// skipPage moves on to the keys after a page. TiKV counts each shared lock of a key against the page's limit.
func (s *search) skipPage(locks []ports.Lock) {
	count := 0
	for i := range locks {
		count += max(len(locks[i].Shared), 1)
	}
	s.from = s.pageEnd
	if count >= lockPage {
		s.from = key.Next(locks[len(locks)-1].Key)
	}
	if len(s.from) > 0 && s.ranges[0].Contains(s.from) {
		return
	}
	s.ranges = s.ranges[1:]
	if len(s.ranges) > 0 {
		s.from = s.ranges[0].Start
	}
}

func (s *search) onResolverState(env *sm.Env, now ports.Instant, out *sm.Effects) {
	if !s.resolver.Resolved() {
		return
	}
	result := s.resolver.Result()
	if result.Failure.Failed() {
		s.fail(result.Failure)
		return
	}
	for _, p := range s.page {
		if p.startTS == result.By.Holder {
			s.addBlocker(p)
		}
	}
	s.scanPage(env, now, out)
}

func (s *search) fail(f sm.Failure) {
	s.state = searchDone
	s.failure = sm.Refer(f)
}
