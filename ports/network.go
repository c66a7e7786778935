package ports

import "time"

// SilenceLimit is how long an endpoint with requests in flight may send nothing before the endpoint is probed.
// SilenceLimit is also the timeout of that probe. A request to a hung store therefore fails after about twice this
// time, well before the region's other peers elect a new leader (TiKV: raft-store.raft-election-timeout-ticks, 10 s by
// default).
const SilenceLimit = time.Second

// ConnectLimit is how long a connection may take to be set up, including name resolution and the handshakes. A request
// or a probe may time out sooner. The setup then continues, so that later ones can use the connection.
const ConnectLimit = 10 * time.Second

// NoisyGroups lists the resource groups that a store blames for its overload. A [Network] reports it to the sink of
// Watch, as the Value of a [FactValue] with the store's ID. Each report replaces the previous one, and expires after
// [HealthFeedbackTTL].
type NoisyGroups struct{ Names []string }

// HealthFeedbackTTL is how long a store's health feedback is trusted. A store that serves requests sends new feedback
// about once a second.
const HealthFeedbackTTL = 5 * time.Second

// Network sends requests to stores.
//
// Every Submit and every Probe results in exactly one event with the call's token: [EventReply], [EventLost] or
// [EventUnsent] for Submit, and [EventProbed] for Probe. The event may be posted before the call returns.
// Implementations do not retry.
//
// A hung store keeps its connections open, as with a stopped process, a stalled machine or a network that drops
// packets. Only the implementation can detect this, and it must not let requests wait until their deadlines. If an
// endpoint has sent nothing for [SilenceLimit] after a request, the implementation probes it as Probe does. If the
// probe also gets no response within [SilenceLimit], all requests in flight to the endpoint fail at once: as Lost with
// [CauseHung], or as Unsent if they were never written to the connection. Requests that time out, and new requests
// after them, do not delay the detection.
//
// Time during which the client's own process is paused does not count as silence. After such a pause, Lost and Probed
// may be posted up to [SilenceLimit] after their deadlines are noticed, so that responses that have already arrived are
// read first.
//
// If the probe succeeds but the connection that carries the requests does not even acknowledge keepalive pings, that
// connection is replaced. Its requests in flight are Lost with [CauseConnection]. A slow request does not fail as long
// as its connection is alive.
//
// A Network is safe for concurrent use unless its host documents otherwise.
type Network interface {
	// Submit sends req with the header hdr. Both are borrowed until Submit returns. If no reply has arrived by the
	// deadline, Submit posts Lost if the request was written to the connection, and Unsent otherwise. A later reply is
	// dropped.
	Submit(to Endpoint, hdr *Header, req Request, deadline Instant, tok Tok, sink Sink)
	// Probe checks whether the store is serving. It does not use the request stream, so a stuck stream does not affect the
	// result.
	Probe(to Endpoint, deadline Instant, tok Tok, sink Sink)
	// Watch sets the sink for unsolicited updates ([EventLearn]). It is called at most once, before the first Submit.
	Watch(sink Sink)
	// Forget closes the connections to an endpoint whose store has changed its address. Requests in flight on them are
	// Lost.
	Forget(to Endpoint)
}

// Forwarder is a [Network] that can reach a store through a proxy store (tikv: src/server/proxy.rs). Its Submit sends a
// request through the proxy in [Header.Via]. Each pair of store and proxy has its own connection, to which all rules of
// Network apply. Forget closes the connections both to and through an endpoint. A request that was written to the
// connection and got no response is Lost, whichever hop failed. TiKV does not forward every [Verb.StoreLevel] command.
type Forwarder interface {
	// ProbeVia checks whether a store responds through a proxy. It results in exactly one [EventProbed].
	ProbeVia(to, via Endpoint, deadline Instant, tok Tok, sink Sink)
}
