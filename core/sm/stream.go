package sm

import "github.com/tikvx/tikvx/ports"

// Stream identifies a server stream within its operation. It is the generation of the token that opened the stream, so
// fingerprints add it with [Hash.Gen]. The zero value is no stream.
type Stream uint32

// Open opens a server stream and receives its first reply. It is answered like [Effects.Send], with the events of
// [ports.Stream.More]. The stream stays open until it ends, the machine cancels it, or the operation finishes.
func (o *Effects) Open(
	tok ports.Tok, to ports.Endpoint, hdr *ports.Header, req ports.Request, deadline ports.Instant,
) Stream {
	e := o.add()
	e.Kind, e.Tok, e.To, e.Header, e.Request, e.At = EffectOpen, tok, to, hdr, req, deadline
	e.Stream = Stream(tok.Gen)
	return e.Stream
}

// More receives the next reply of a stream. The previous receive must have been answered.
func (o *Effects) More(tok ports.Tok, s Stream, deadline ports.Instant) {
	e := o.add()
	e.Kind, e.Tok, e.Stream, e.At = EffectMore, tok, s, deadline
}

// Cancel ends a stream. A pending receive is still answered. Cancel does nothing if the stream has ended.
func (o *Effects) Cancel(s Stream) {
	e := o.add()
	e.Kind, e.Stream = EffectCancel, s
}

// OpenFeed opens a change feed and receives its first message. It results in one of the events of [ports.Feed.More].
// [Effects.More] and [Effects.Cancel] accept the feed like any stream, but the deadline of More is ignored.
func (o *Effects) OpenFeed(tok ports.Tok, to ports.Endpoint) Stream {
	e := o.add()
	e.Kind, e.Tok, e.To, e.Stream = EffectOpenFeed, tok, to, Stream(tok.Gen)
	return e.Stream
}

// Register registers a region on a feed. r must stay valid until the runner has performed the effect.
func (o *Effects) Register(feed Stream, r *ports.FeedRegistration) {
	e := o.add()
	e.Kind, e.Stream, e.Registration = EffectRegister, feed, r
}

// Deregister ends a registration.
func (o *Effects) Deregister(feed Stream, id ports.FeedID) {
	e := o.add()
	e.Kind, e.Stream, e.Registration = EffectDeregister, feed, &ports.FeedRegistration{FeedID: id}
}
