package ports

import "time"

// SilenceLimit is how long an endpoint to which requests are in flight may be
// silent before it is doubted, and how long its probe may then take. A request to a
// hung store is therefore given up after about twice this time, well before the
// region's other peers elect a leader (TiKV: raft-store.raft-election-timeout-ticks,
// 10 s by default).
const SilenceLimit = time.Second

// Network carries requests to stores.
//
// Every Submit and every Probe is answered by exactly one event with its token:
// [EventReply], [EventLost] or [EventUnsent] for Submit, [EventProbed] for Probe.
// The answer may be posted before the call returns. Implementations do not retry.
//
// A store that has stopped but keeps its connections (a stopped process, a stalled machine, a network that drops
// packets) must not hold requests until their deadlines, and only the implementation sees that nothing comes. When
// something was asked of an endpoint and nothing has come from it for [SilenceLimit], the implementation probes it as
// Probe does; if the probe is not answered within [SilenceLimit] either, everything in flight there is answered at
// once: Lost with [CauseHung], or Unsent where nothing was handed to the wire. Requests that reach their deadlines, and
// new ones that follow them, do not prolong this. Time during which the client's own process does not run is no
// silence. After such a pause, Lost and Probed may come up to [SilenceLimit] later than their deadlines are noticed, so
// that answers that have arrived are read.
//
// An endpoint that answers the probe, but nothing on the connection that carries the requests, not even its keepalive
// pings, gets a new connection: what was in flight is Lost with [CauseConnection]. A store that is busy with a request
// for long is left alone as long as its connection is alive.
//
// Safe for concurrent use unless the host says otherwise.
type Network interface {
	// Submit sends req under hdr. Both are borrowed until Submit returns. When no
	// answer has come at deadline, Lost is posted if bytes were handed to the
	// wire and Unsent if not; a reply that comes later is dropped.
	Submit(to Endpoint, hdr *Header, req Request, deadline Instant, tok Tok, sink Sink)
	// Probe asks whether the store serves, on a path of its own so that a stuck
	// stream cannot answer for it.
	Probe(to Endpoint, deadline Instant, tok Tok, sink Sink)
	// Watch names the sink for facts that no operation asked for (EventLearn).
	// Called at most once, before the first Submit.
	Watch(sink Sink)
	// Forget closes the connections to an endpoint whose store moved away;
	// requests in flight on them are Lost.
	Forget(to Endpoint)
}

// Forwarder is a [Network] that can reach a store through another one, the proxy (tikv: src/server/proxy.rs). Its
// Submit heeds Via of the header. Each pair of store and proxy has a connection of its own, to which all rules of
// Network apply; Forget closes those to an endpoint and those through it. A request that was handed to the wire is Lost
// if it has no answer, whichever hop has failed. TiKV does not forward all commands that are [Verb.StoreLevel].
type Forwarder interface {
	// ProbeVia asks whether a store answers through a proxy. It is answered by one [EventProbed].
	ProbeVia(to, via Endpoint, deadline Instant, tok Tok, sink Sink)
}
