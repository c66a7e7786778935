// Package route sends requests to the region and store that can serve them. [RegionTable] is the region cache,
// [StoreTable] is the store cache, and [Call] routes and retries one request.
//
// A single loop steps both caches. Operations read immutable views of the caches, send them lookups (EventAsk, answered
// by EventTell) and report facts to them (EventLearn, not answered). A [Call] uses new routing information from a
// response immediately, without waiting for a cache to record it.
//
// # Failure evidence
//
// A request can go unanswered for four reasons. Each kind of evidence is recorded by the component that can judge it,
// and is cleared by its own rule:
//
//	evidence                           recorded in             cleared
//	an attempt timed out               the call's round        when the round ends; other peers are tried meanwhile
//	a peer did not serve its region    the region cache        when the peer serves or is named as the leader
//	requests and probes to a store     the store cache         when the store responds to a request or a probe
//	  fail, or it reports being slow                             (a slow report: after 30 s)
//	a connection is unresponsive       ports.Network           when the connection is replaced
//
// A call that reaches its deadline or is cancelled reports the peers that did not respond. If the leader is among them,
// the next call tries another voter first. If that voter names the same leader or does not respond either, the
// following call tries the leader. Calls thus alternate between the leader and the other voters until one is served,
// and a single slow response costs one detour. Meanwhile the region cache reloads the region from PD, at most once a
// second (a few more times if a peer did not know the region). The cached entry stays in use during the reload, so an
// unresponsive PD does no harm.
//
// Guarantee: once PD or a responsive voter reports a healthy leader, at most three consecutive calls are not served, or
// calls fail for at most two seconds, whatever their deadlines are (tests/scenarios:
// TestCallsWithAnyDeadlineRecoverFromALeaderFailure).
package route
