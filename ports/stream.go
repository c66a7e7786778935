package ports

// Streamer is a [Network] that supports server streams: calls in which a store answers one request with any number of
// replies.
type Streamer interface {
	// Open sends req with the header hdr, and returns the stream of its replies. Both are borrowed until Open returns.
	// Open does not block and posts no event. The request may wait for the first [Stream.More], which also reports a
	// failure to send it. The caller must receive until the stream ends, or cancel it. A stream never uses BatchCommands,
	// so a command is sent to its streaming method.
	Open(to Endpoint, hdr *Header, req Request) Stream
}

// Stream is an open server stream. The store can get ahead of the calls of More only by a bounded amount of data, so a
// slow receiver slows the store down.
//
// A stream may be silent for any length of time. It fails for silence only if the store also fails a probe, as
// described for [Network].
type Stream interface {
	// More receives the next reply. It results in exactly one event with the call's token, and must not be called again
	// before that event has been posted:
	//
	//   - [EventReply] with the reply.
	//   - [EventReply] with [Event.EndOfStream] and an empty reply, if the store has ended the stream without an error.
	//   - [EventUnsent], if the request was never written to the connection.
	//   - [EventLost], if the stream has failed or was cancelled, or if the deadline has passed.
	//
	// Every event except the first kind ends the stream. More on an ended stream posts Lost or Unsent.
	More(deadline Instant, tok Tok, sink Sink)
	// Cancel ends the stream, and asks the store to stop. A pending More posts Lost or Unsent, unless its reply is
	// already on the way. Cancel does nothing if the stream has ended.
	Cancel()
}
