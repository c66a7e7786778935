package ports

// OpaqueRequest is an encoded request for any gRPC method of a store. The client does not read it, and does not
// translate its keys. It is never sent through BatchCommands. [Streamer.Open] also accepts it.
type OpaqueRequest struct {
	// Of is [VerbOpaqueRead], [VerbOpaqueWrite] or [VerbOpaqueStore].
	Of Verb
	// Method is the full name of the gRPC method, such as "/tikvpb.Tikv/KvGet".
	Method string
	// HeaderField is the number of the request's field for the context (kvrpcpb.Context), or 0 if it has none. The network
	// merges the [Header] into that field. FaultField is the number of the response's field for the region error, or 0.
	HeaderField, FaultField uint32
	// Data is the encoded message.
	Data []byte
}

// OpaqueReply is the reply to an [OpaqueRequest], or one reply of its stream. If the store ends the call with a gRPC
// error instead, the request is Lost with [CauseRejected] or [CauseUnimplemented].
type OpaqueReply struct {
	ReplyHeader
	// Of is the verb of the request.
	Of Verb
	// Data is the encoded message.
	Data []byte
}

// Verb implements [Request].
func (r *OpaqueRequest) Verb() Verb { return r.Of }

// Verb implements [Reply].
func (r *OpaqueReply) Verb() Verb { return r.Of }

// Opaque reports whether the requests are messages that the application has encoded, for a method that it names.
func (v Verb) Opaque() bool {
	return v == VerbOpaqueRead || v == VerbOpaqueWrite || v == VerbOpaqueStore
}

func noFields(*OpaqueRequest) requestFields { return requestFields{} }
