package app

import "time"

// WithStoreLimit limits the requests that the client has in flight to each store. The default is 0, no limit; a
// negative n causes [ErrMisuse].
//
// Further requests wait in the client: those with [HighPriority] first, those with [LowPriority] last, and otherwise in
// the order of their arrival. A request whose call is cancelled or reaches its deadline meanwhile is certainly not
// sent, and [Error.Awaited] names the store. A read that other replicas may serve tries the next of them when it has
// waited for the timeout of an attempt. Hooks and [Cost] see the wait as a pause with the reason "storeLimit".
//
// If a queue has not moved for a second, or a caller gives up in it, the client checks whether the region's leader has
// moved; the call keeps its place meanwhile. A commit sends its other prewrites only after that of its primary key.
//
// These requests neither wait nor count, so that a full store cannot keep a transaction from finishing: the commits of
// prewritten keys, rollbacks, heartbeats, lock resolution, and pessimistic lock requests, which wait for other
// transactions in the store. Nor do requests that address a whole store instead of a region. Prewrites count. A
// streamed coprocessor request counts only until its first reply.
func WithStoreLimit(n int) ClientOption { return storeLimit(n) }

type storeLimit int

func (o storeLimit) applyClient(s *clientSettings) { s.storeLimit = int(o) }

// Limits of the options for connections to stores.
const (
	maxConnections = 64
	// gRPC raises a shorter keepalive interval to minKeepaliveInterval.
	minKeepaliveInterval, minKeepaliveTimeout = 10 * time.Second, 50 * time.Millisecond
)

// WithConnections sets the maximum number of connections that carry requests to one store, from 1 to 64. The default,
// which 0 selects, is 4. The option has no effect on a client from [New], whose ports are already connected.
//
// The client begins with one connection. It opens another when each has about 4 MiB of requests and expected responses
// in flight, or 4,096 small requests. A connection is closed after a minute without requests. Streams, plans for
// TiFlash and requests of one's own (package app/query) share one further connection, which does not count.
func WithConnections(most int) ClientOption { return connectionsOption(most) }

type connectionsOption int

func (o connectionsOption) applyClient(s *clientSettings) { s.connection.Connections = int(o) }

// WithCompression compresses requests to stores with gzip, and accepts compressed responses. A store compresses its
// responses only if its server.grpc-compression-type is not "none". Compression saves traffic between zones for values
// that compress well, and costs CPU time on both sides. It is off by default. [Cost] counts bytes before compression.
// The option has no effect on requests to PD, or on a client from [New].
func WithCompression() ClientOption { return compressionOption{} }

type compressionOption struct{}

func (compressionOption) applyClient(s *clientSettings) { s.connection.Compression = true }

// WithKeepalive sets after how long without data a connection to a store gets an HTTP/2 ping, and how long the client
// waits for the acknowledgement before it closes the connection. interval is at least 10 s and timeout at least 50 ms;
// 0 selects the defaults, 10 s and 3 s. The pings find idle connections that are broken. A store that hangs while
// requests are in flight is detected within about two seconds, whatever the values. On Linux, the connection also
// closes when TCP has no acknowledgement for sent data within timeout, so a very short timeout makes one lost packet
// end it. The option has no effect on connections to PD, or on a client from [New].
func WithKeepalive(interval, timeout time.Duration) ClientOption {
	return keepaliveOption{interval, timeout}
}

type keepaliveOption struct{ interval, timeout time.Duration }

func (o keepaliveOption) applyClient(s *clientSettings) {
	s.connection.KeepaliveInterval, s.connection.KeepaliveTimeout = o.interval, o.timeout
}

// checkStoreOptions rejects invalid values of the options in this file.
func (s *clientSettings) checkStoreOptions(op string) error {
	switch c := &s.connection; {
	case s.knobs.StoreLimit < 0:
		return misuse(op, "WithStoreLimit", "negative")
	case c.Connections < 0 || c.Connections > maxConnections:
		return misuse(op, "WithConnections", "not between 1 and 64")
	case c.KeepaliveInterval != 0 && c.KeepaliveInterval < minKeepaliveInterval:
		return misuse(op, "WithKeepalive", "the interval is shorter than 10 s")
	case c.KeepaliveTimeout != 0 && c.KeepaliveTimeout < minKeepaliveTimeout:
		return misuse(op, "WithKeepalive", "the timeout is shorter than 50 ms")
	}
	return nil
}
