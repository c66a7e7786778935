package drive

import (
	"slices"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// canceller is a [ports.Network] that can cancel some unary requests. SubmitCancellable is like Submit, and returns nil
// or a stream whose only receive is pending.
type canceller interface {
	SubmitCancellable(ports.Endpoint, *ports.Header, ports.Request, ports.Instant, ports.Tok, ports.Sink) ports.Stream
}

// stream is a server stream that an operation has opened and that has not ended, or a unary request in flight that can
// be cancelled.
type stream struct {
	// id is 0 for a unary request.
	id     sm.Stream
	handle ports.Stream
	// awaited is the generation of the latest receive.
	awaited uint32
	// to, region and verb describe the stream's request. Observers see each receive as one such request.
	to     ports.Endpoint
	region ports.RegionVersion
	verb   ports.Verb
}

// submit performs an [sm.EffectSend]. Plans and opaque requests can keep a store busy for a long time, so they are
// cancelled when the operation ends, if the network can do that.
func (o *operation) submit(e *sm.Effect) {
	network := o.driver.cfg.Network
	if verb := e.Request.Verb(); verb == ports.VerbCoprocessor || verb.Opaque() {
		if c, ok := network.(canceller); ok {
			if handle := c.SubmitCancellable(e.To, e.Header, e.Request, e.At, e.Tok, o); handle != nil {
				o.streams = append(o.streams, stream{handle: handle, awaited: e.Tok.Gen})
			}
			return
		}
	}
	if !o.offerToMerger(e) {
		network.Submit(e.To, e.Header, e.Request, e.At, e.Tok, o)
	}
}

// openStream performs an [sm.EffectOpen].
func (o *operation) openStream(e *sm.Effect) {
	if o.observed {
		o.onSend(e)
	}
	streamer, ok := o.driver.cfg.Network.(ports.Streamer)
	if !ok {
		cause := ports.Cause{Kind: ports.CauseUnimplemented, Text: "the network has no streams; use a client from Open"}
		o.Post(ports.Event{Kind: ports.EventUnsent, Tok: e.Tok, Cause: cause})
		return
	}
	handle := streamer.Open(e.To, e.Header, e.Request)
	o.streams = append(o.streams, stream{
		id: e.Stream, handle: handle, awaited: e.Tok.Gen, to: e.To, region: e.Header.Region, verb: e.Request.Verb(),
	})
	handle.More(e.At, e.Tok, o)
}

// receive performs an [sm.EffectMore].
func (o *operation) receive(e *sm.Effect) {
	i := o.streamIndex(e.Stream)
	if i < 0 {
		cause := ports.Cause{Kind: ports.CauseConnection, Text: "the stream has ended"}
		o.Post(ports.Event{Kind: ports.EventLost, Tok: e.Tok, Cause: cause})
		return
	}
	s := &o.streams[i]
	s.awaited = e.Tok.Gen
	if _, isFeed := s.handle.(feedStream); o.observed && !isFeed {
		header := &ports.Header{Region: s.region}
		o.onSend(&sm.Effect{Tok: e.Tok, To: s.to, Header: header, Request: ports.NewRequest(s.verb), At: e.At})
	}
	s.handle.More(e.At, e.Tok, o)
}

// cancelStream performs an [sm.EffectCancel].
func (o *operation) cancelStream(id sm.Stream) {
	if i := o.streamIndex(id); i >= 0 {
		handle := o.streams[i].handle
		o.streams = slices.Delete(o.streams, i, i+1)
		handle.Cancel()
	}
}

// cancelStreams cancels the streams that a finished operation has left open.
func (o *operation) cancelStreams() {
	for len(o.streams) > 0 {
		o.cancelStream(o.streams[0].id)
	}
}

// dropEndedStream forgets the stream that ev ends, if there is one.
func (o *operation) dropEndedStream(ev *ports.Event) {
	if isResult(ev.Kind) {
		last := ev.Kind != ports.EventReply || ev.EndOfStream
		ended := func(s stream) bool { return s.awaited == ev.Tok.Gen && (last || s.id == 0) }
		o.streams = slices.DeleteFunc(o.streams, ended)
	}
}

func (o *operation) streamIndex(id sm.Stream) int {
	return slices.IndexFunc(o.streams, func(s stream) bool { return s.id == id })
}
