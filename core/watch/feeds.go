package watch

import (
	"slices"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// feed is the watch's stream from one store. A receive is always pending on it.
type feed struct {
	to ports.Endpoint
	// stream is also the generation of every receive. A token for each message would use up an operation's generations
	// within days.
	stream sm.Stream
	// probe is the generation of the probe in flight, or 0.
	probe uint32
	// silent counts the ticks since the last message.
	silent        uint16
	registrations int
}

// probeTicks is the silence after which a feed's store is probed, and the interval of further probes.
const probeTicks = 3

// feedOf returns the feed from a store, or nil.
func (w *Watch) feedOf(store ports.StoreID) *feed {
	for i := range w.feeds {
		if w.feeds[i].to.Store == store {
			return &w.feeds[i]
		}
	}
	return nil
}

// openFeed returns the feed from a store, and opens it if necessary.
func (w *Watch) openFeed(env *sm.Env, to ports.Endpoint, out *sm.Effects) *feed {
	if f := w.feedOf(to.Store); f != nil {
		if f.to == to {
			return f
		}
		w.closeFeed(to.Store, out) // the store has moved
	}
	w.feeds = append(w.feeds, feed{to: to, stream: out.OpenFeed(env.Token(), to)})
	return &w.feeds[len(w.feeds)-1]
}

// closeFeed ends the feed from a store, and schedules new registrations of its spans.
func (w *Watch) closeFeed(store ports.StoreID, out *sm.Effects) {
	out.Cancel(w.feedOf(store).stream)
	for i := range w.spans.all {
		if s := &w.spans.all[i]; s.registered() && s.store == store {
			w.forget(i)
			w.retry(i, false)
		}
	}
	w.feeds = slices.DeleteFunc(w.feeds, func(f feed) bool { return f.to.Store == store })
}

// tickFeeds counts a tick for each feed, probes silent stores, and closes unused feeds. A hung store sends no error, so
// silence is the only evidence.
func (w *Watch) tickFeeds(env *sm.Env, now ports.Instant, out *sm.Effects) {
	for i := len(w.feeds) - 1; i >= 0; i-- {
		f := &w.feeds[i]
		switch f.silent++; {
		case f.registrations == 0:
			w.closeFeed(f.to.Store, out)
		case f.silent%probeTicks == 0 && f.probe == 0:
			tok := env.Token()
			f.probe = tok.Gen
			out.Probe(tok, f.to, now.Add(env.Knobs.ProbeTimeout))
		}
	}
}

// onFeedResult handles the result of a receive or of a probe.
func (w *Watch) onFeedResult(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	for i := range w.feeds {
		switch f := &w.feeds[i]; {
		case ev.Kind == ports.EventProbed && f.probe != 0 && ev.Tok.Gen == f.probe:
			w.onProbed(env, f, ev.Cause, out)
		case sm.Stream(ev.Tok.Gen) != f.stream:
			continue
		case ev.Kind == ports.EventReply:
			w.onMessage(f, ev, out)
		case ev.Kind == ports.EventLost, ev.Kind == ports.EventUnsent:
			w.onFeedEnded(f.to.Store, ev.Cause, out)
		}
		return
	}
}

func (w *Watch) onProbed(env *sm.Env, f *feed, cause ports.Cause, out *sm.Effects) {
	if f.probe = 0; cause.Kind == ports.CauseNone || f.silent < probeTicks {
		return
	}
	if s := env.Stores.Store(f.to.Store); s != nil {
		out.Learn(&ports.Fact{Kind: ports.FactStoreFailed, Store: s.ID, FailEpoch: s.FailEpoch})
	}
	w.notify(Notice{Kind: NoticeSilent, Store: f.to.Store})
	w.closeFeed(f.to.Store, out)
}

// onFeedEnded handles a broken feed. If the store is gone or foreign, the next locator finds that out.
func (w *Watch) onFeedEnded(store ports.StoreID, cause ports.Cause, out *sm.Effects) {
	switch cause.Kind {
	case ports.CauseUnimplemented:
		w.fail(sm.Failure{Code: sm.FailUnsupported, Cause: cause, Text: "a store serves no change feed"})
	case ports.CauseRejected:
		w.fail(sm.Failure{Code: sm.FailRejected, Cause: cause})
	case ports.CauseNone, ports.CauseTimeout, ports.CauseConnection, ports.CauseClosed, ports.CauseMalformed,
		ports.CauseNotFound, ports.CauseHung, ports.CauseOtherCluster:
		w.notify(Notice{Kind: NoticeBroken, Store: store, Failure: &sm.Failure{Code: sm.FailDeadline, Cause: cause}})
		w.closeFeed(store, out)
	}
}

func (w *Watch) onMessage(f *feed, ev *ports.Event, out *sm.Effects) {
	message, ok := ev.Reply.(*ports.FeedReply)
	if !ok {
		w.fail(sm.Failure{Code: sm.FailProtocol, Text: "a change feed sent the reply to a command"})
		return
	}
	f.silent = 0
	out.More(ev.Tok, f.stream, 0)
	for n := 0; n < len(message.Events) && w.state == watchFollowing; n++ {
		// The events of an ended registration have an ID that is no longer known.
		if i, ok := w.spans.byID[message.Events[n].FeedID]; ok && w.spans.all[i].store == f.to.Store {
			w.onEvent(i, &message.Events[n], out)
		}
	}
}

// onEvent handles an event of span i's registration.
func (w *Watch) onEvent(i int, e *ports.FeedEvent, out *sm.Effects) {
	s := &w.spans.all[i]
	s.silent = 0
	switch e.Kind {
	case ports.FeedRows:
		for n := 0; n < len(e.Rows) && w.state == watchFollowing; n++ {
			w.onRow(s, &e.Rows[n])
		}
	case ports.FeedResolved:
		if s.state != spanLive {
			break
		}
		if s.failures = 0; e.Resolved > s.resolved && e.Resolved != noLimit {
			w.spans.raise(s, e.Resolved)
			s.held = 0
		}
	case ports.FeedRegionError, ports.FeedCongested:
		w.onRegistrationEnded(i, e)
	case ports.FeedDuplicate:
		w.deregister(i, out)
		w.retry(i, false)
	case ports.FeedIncompatible:
		w.fail(sm.Failure{
			Code: sm.FailUnsupported, Cause: ports.Cause{Text: e.Text}, Text: "a store's change feed is incompatible",
		})
	case ports.FeedOtherCluster:
		w.fail(sm.Failure{Code: sm.FailRejected, Cause: ports.Cause{Kind: ports.CauseOtherCluster, Text: e.Text}})
	}
}

// onRegistrationEnded handles a region error or congestion. The caches are not told: the next locator's request meets
// the same region error, if it still applies.
func (w *Watch) onRegistrationEnded(i int, e *ports.FeedEvent) {
	s, fault := &w.spans.all[i], ports.FaultNone
	if e.Fault != nil {
		fault = e.Fault.Kind
	}
	overloaded := e.Kind == ports.FeedCongested || fault == ports.FaultServerIsBusy
	switch n := (Notice{Store: s.store, Region: s.id.Region}); {
	case overloaded:
		n.Kind = NoticeCongested
		w.notify(n)
	case s.nearRaw && fault == ports.FaultRegionNotFound && s.failures > 0:
		n.Kind = NoticeRawPrefix
		w.notify(n)
	}
	w.forget(i)
	w.retry(i, overloaded)
}
