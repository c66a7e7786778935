package drive

import (
	"slices"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// stream is a server stream that an operation has opened and that has not ended.
type stream struct {
	id     sm.Stream
	handle ports.Stream
	// awaited is the generation of the latest receive.
	awaited uint32
	// to, region and verb describe the stream's request. Observers see each receive as one such request.
	to     ports.Endpoint
	region ports.RegionVersion
	verb   ports.Verb
}

// openStream performs an [sm.EffectOpen].
func (o *operation) openStream(e *sm.Effect) {
	if o.observed {
		o.onSend(e)
	}
	streamer, ok := o.driver.cfg.Network.(ports.Streamer)
	if !ok {
		cause := ports.Cause{Kind: ports.CauseUnimplemented, Text: "the network has no streams"}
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
	if o.observed {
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
	if ev.Kind == ports.EventLost || ev.Kind == ports.EventUnsent || ev.EndOfStream {
		o.streams = slices.DeleteFunc(o.streams, func(s stream) bool { return s.awaited == ev.Tok.Gen })
	}
}

func (o *operation) streamIndex(id sm.Stream) int {
	return slices.IndexFunc(o.streams, func(s stream) bool { return s.id == id })
}
