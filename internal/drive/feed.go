package drive

import (
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// feedStream adapts a change feed to [ports.Stream], so that an operation can keep it in its list of streams. The
// messages of a feed are not reported to observers.
type feedStream struct{ ports.Feed }

// More implements [ports.Stream].
func (f feedStream) More(_ ports.Instant, tok ports.Tok, sink ports.Sink) { f.Feed.More(tok, sink) }

// openFeed performs an [sm.EffectOpenFeed].
func (o *operation) openFeed(e *sm.Effect) {
	feeder, ok := o.driver.cfg.Network.(ports.Feeder)
	if !ok {
		cause := ports.Cause{Kind: ports.CauseUnimplemented, Text: "the network has no change feeds; use a client from Open"}
		o.Post(ports.Event{Kind: ports.EventUnsent, Tok: e.Tok, Cause: cause})
		return
	}
	feed := feeder.OpenFeed(e.To)
	o.streams = append(o.streams, stream{id: e.Stream, handle: feedStream{feed}, awaited: e.Tok.Gen})
	feed.More(e.Tok, o)
}

// changeRegistration performs an [sm.EffectRegister] or an [sm.EffectDeregister], unless the feed has ended.
func (o *operation) changeRegistration(e *sm.Effect) {
	switch i := o.streamIndex(e.Stream); {
	case i < 0:
	case e.Kind == sm.EffectRegister:
		o.streams[i].handle.(feedStream).Register(e.Registration)
	default:
		o.streams[i].handle.(feedStream).Deregister(e.Registration.FeedID)
	}
}
