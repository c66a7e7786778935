// Package grpc sends requests to TiKV over gRPC. It implements [ports.Network].
//
// Each store has one connection with one BatchCommands stream. It is made when it is first needed and closed when it
// is idle. Submit encodes its request at once and queues it. A writer sends all queued requests as one frame as soon
// as gRPC writes the previous frame to the socket; it never waits for more. A reader decodes replies and posts them.
// Commands that BatchCommands does not support, and those that a server answers there with an empty response, are sent
// as unary calls. gRPC's own retries are off.
//
// A request is Unsent until gRPC has accepted its frame, and Lost if no answer comes after that. When a connection
// ends, all its requests are answered in this way. It ends after an error of the stream, when the store hangs or the
// stream is stuck (see liveness.go), by Forget and by Close. The next request makes a new connection. After failures
// there is a pause before that, which grows with their number.
//
// Requests that another store passes on have a connection of their own for each pair of stores (forward.go).
//
// One timer for each connection checks deadlines, silence and idleness. Pauses of the process do not count as silence.
package grpc
