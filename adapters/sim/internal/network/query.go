package network

import (
	"time"

	"github.com/tikvx/tikvx/adapters/sim/internal/choose"
	"github.com/tikvx/tikvx/adapters/sim/internal/kernel"
	"github.com/tikvx/tikvx/ports"
)

// pendingQuery is an in-flight PD request or store probe.
type pendingQuery struct {
	client   *Client
	deadline ports.Instant
	// index is the position in client.queries, or -1 after the result is delivered. refs counts the references to the
	// query.
	index, refs int
	tok         ports.Tok
	sink        ports.Sink
	// ts is the timestamp or safe point in the response.
	ts ports.Timestamp
	// These flags give the kind of query: a region or store lookup, a safe point request, or a store probe. An admin
	// request sets none of them and has a non-nil admin.
	isPlacement, isSafePoint, isProbe bool
	// queryDetails is nil for timestamp requests, which are the most common queries.
	*queryDetails
	// step is inline storage for one scheduled step. Most queries have only one at a time.
	step queryStep
	// trace is nil while tracing is off.
	trace *queryTrace
}

// queryDetails holds the fields that timestamp requests do not need.
type queryDetails struct {
	query ports.Query
	// to is the probed store. forwarded is set if the probe goes through a proxy.
	forwarded bool
	to        ports.Endpoint
	admin     *ports.AdminRequest
	// delayed is set after a delay has been injected into the admin request.
	delayed bool
	// The remaining fields hold the response.
	regions []ports.Region
	buckets []*ports.Buckets
	stores  []ports.Store
	// collected is set if ts is a GC safe point rather than a txn safe point; see [ports.SafePointSource].
	collected  bool
	adminReply *ports.AdminReply
}

// sendToPD schedules a query's arrival at PD. If PD does not respond, the query fails at its deadline.
func (n *Network) sendToPD(q *pendingQuery, kind queryStepKind) {
	if n.Trace != nil {
		n.traceQuery(q)
	}
	switch {
	case q.client.closed:
		n.failQuery(q, n.Now(), ports.CauseClosed)
		return
	case q.deadline <= n.Now():
		n.failQuery(q, n.Now(), ports.CauseTimeout)
		return
	case q.client.uplink.Down():
		n.failQuery(q, min(q.deadline, n.Now()+kernel.TravelTime), ports.CauseConnection)
		return
	}
	if n.Sent != nil && !q.isSafePoint {
		n.Sent(nil)
	}
	q.client.pdRequestArrival = max(q.client.pdRequestArrival, n.Now()+n.pdLatency())
	n.scheduleQuery(q, q.client.pdRequestArrival, kind)
}

func (n *Network) scheduleQuery(q *pendingQuery, at ports.Instant, kind queryStepKind) *queryStep {
	q.refs++
	h := &q.step
	if h.query != nil {
		h = &queryStep{}
	}
	h.query, h.kind, h.cause = q, kind, ports.CauseNone
	n.Add(max(at, n.Now()), h)
	return h
}

// failQuery schedules the failure of a query. The failure has no effect if the query has a result by then.
func (n *Network) failQuery(q *pendingQuery, at ports.Instant, cause ports.CauseKind) {
	if at == ports.Never {
		return
	}
	n.scheduleQuery(q, at, stepDeliverResult).cause = cause
}

// DelayPD delays PD's responses to the clients with a name, or to all clients if the name is empty.
func (n *Network) DelayPD(client string, d time.Duration) {
	if n.pdDelays == nil {
		n.pdDelays = map[string]time.Duration{}
	}
	n.pdDelays[client] = max(d, 0)
}

// respond schedules the delivery of a response. If the response would arrive after the deadline, the query times out
// instead.
func (n *Network) respond(q *pendingQuery, at ports.Instant) {
	if n.pdDelays != nil && !q.isProbe {
		at = at.Add(max(n.pdDelays[""], n.pdDelays[q.client.name]))
	}
	if at > q.deadline {
		n.failQuery(q, q.deadline, ports.CauseTimeout)
		return
	}
	n.scheduleQuery(q, at, stepDeliverResult)
}

// checkPDAvailable reports whether PD is serving. If not, it schedules the query's failure.
func (n *Network) checkPDAvailable(q *pendingQuery) bool {
	switch cause := n.PD.Down(); cause {
	case ports.CauseNone:
		return true
	case ports.CauseTimeout:
		n.failQuery(q, q.deadline, cause)
	default:
		n.failQuery(q, min(q.deadline, n.Now()+n.pdLatency()), cause)
	}
	return false
}

func (n *Network) onTimestampRequest(q *pendingQuery) {
	if !n.checkPDAvailable(q) {
		return
	}
	q.ts = n.PD.Allocate()
	delay := n.pdLatency()
	if !n.Faultless() && n.Fault(choose.SiteOracleSlow, choose.FaultOracleSlow) {
		delay += kernel.SlowTime / 4 * ports.Instant(1+n.Choose(choose.SiteOutage, 8))
	}
	// Timestamp responses arrive in request order.
	at := max(q.client.pdReplyArrival, n.Now()+delay)
	q.client.pdReplyArrival = at
	n.respond(q, at)
}

func (n *Network) onPDRequest(q *pendingQuery) {
	if !n.checkPDAvailable(q) {
		return
	}
	switch {
	case q.admin != nil:
		n.onAdminRequest(q)
		return
	case q.isSafePoint:
		n.onSafePointRequest(q)
		return
	}
	answer, found := n.PD.Answer(&q.query)
	if !found {
		n.failQuery(q, n.Now()+n.pdLatency(), ports.CauseNotFound)
		return
	}
	q.regions, q.buckets, q.stores = answer.Regions, answer.Buckets, answer.Stores
	n.respond(q, n.Now()+n.pdLatency())
}

// deliverResult posts a query's response to its client, or a failure if cause is set.
func (n *Network) deliverResult(q *pendingQuery, cause ports.CauseKind) {
	var ev ports.Event
	ev.Tok, ev.Now = q.tok, n.Now()
	if q.queryDetails == nil && cause == ports.CauseNone {
		ev.Kind, ev.TS = ports.EventTimestamp, q.ts
		q.client.applyKeyspaceGroup(&ev)
		n.Note(kernel.NoteTimestamp, uint64(q.client.id), 0, uint64(q.ts))
	} else {
		n.fillResultEvent(&ev, q, cause)
	}
	if n.Trace != nil {
		n.traceResult(q, &ev)
	}
	queries := q.client.queries
	last := len(queries) - 1
	queries[q.index] = queries[last]
	queries[q.index].index = q.index
	queries[last] = nil
	q.client.queries = queries[:last]
	if q.isRegionLookup() {
		q.client.regionLookups--
		if ev.Kind == ports.EventRefused {
			q.client.failedLookups++
		}
	}
	q.index = -1
	q.refs--
	if !q.client.crashed {
		n.post(q.client, q.sink, &ev)
	}
}

// fillResultEvent fills in the event for any result other than a timestamp.
func (n *Network) fillResultEvent(ev *ports.Event, q *pendingQuery, cause ports.CauseKind) {
	ev.Cause = causeOf(cause)
	client := uint64(q.client.id)
	switch {
	case q.isProbe:
		ev.Kind = ports.EventProbed
		if !q.client.crashed && !q.forwarded {
			n.Monitor.Probed(q.client, q.to, cause)
		}
		n.Note(kernel.NoteProbed, client, uint64(cause), 0)
	case cause != ports.CauseNone:
		ev.Kind = ports.EventRefused
		n.Note(kernel.NoteRefused, client, uint64(cause), 0)
	case q.isSafePoint:
		ev.Kind, ev.TS, ev.Collected = ports.EventPlaced, q.ts, q.collected
		n.Note(kernel.NotePlaced, client, 0, uint64(q.ts))
	default:
		ev.Kind, ev.Regions, ev.Stores, ev.Admin = ports.EventPlaced, q.regions, q.stores, q.adminReply
		ev.Buckets = q.buckets
		n.Note(kernel.NotePlaced, client, uint64(len(q.regions)), uint64(len(q.stores)))
	}
	if q.isPlacement && q.query.Kind == ports.QueryStore && (len(ev.Stores) == 0 || ev.Stores[0].Address == "") {
		q.client.addressMissingAt[q.query.Store] = n.Now()
	}
}

// queryStep is a scheduled event of a query: its arrival at PD, or the arrival of its result at the client.
type queryStep struct {
	query *pendingQuery
	kind  queryStepKind
	// cause is the reason for the failure, if the query failed.
	cause ports.CauseKind
}

type queryStepKind uint8

const (
	stepTimestampRequest queryStepKind = iota
	stepPDRequest
	stepDeliverResult
)

// Happen implements [kernel.Event].
func (h *queryStep) Happen() {
	q, kind, cause := h.query, h.kind, h.cause
	h.query = nil // frees the inline storage for the next step
	n := q.client.network
	if q.index >= 0 {
		if kind == stepDeliverResult {
			n.deliverResult(q, cause)
		} else {
			n.onQueryArrival(q, kind)
		}
	}
	q.refs--
	if q.refs == 0 {
		*q = pendingQuery{}
		n.queries.Give(q)
	}
}

// onQueryArrival hands a query to PD.
func (n *Network) onQueryArrival(q *pendingQuery, kind queryStepKind) {
	if n.holdQuery(q, kind) {
		return
	}
	if n.Trace != nil {
		n.traceArrival(q)
	}
	n.Focus(q)
	if kind == stepTimestampRequest {
		n.onTimestampRequest(q)
	} else {
		n.onPDRequest(q)
	}
	n.Focus(nil)
}

// onAdminRequest executes an admin request in PD. The response may still miss the deadline.
func (n *Network) onAdminRequest(q *pendingQuery) {
	// Without GC states, one GC operation takes several requests. The delay lets other clients' requests interleave with
	// these requests.
	if q.admin.Kind.ServiceGC() && !q.delayed && n.Fault(choose.SiteOracleSlow, choose.FaultOracleSlow) {
		q.delayed = true
		n.scheduleQuery(q, min(q.deadline, n.Now()+kernel.SlowTime*ports.Instant(1+n.Choose(choose.SiteOutage, 12))),
			stepPDRequest)
		return
	}
	if !n.PD.Implements(q.admin.Kind) {
		n.failQuery(q, min(q.deadline, n.Now()+n.pdLatency()), ports.CauseUnimplemented)
		return
	}
	q.adminReply = n.PD.Administer(q.admin)
	n.Note(kernel.NoteAdmin, uint64(q.admin.Kind), uint64(q.adminReply.Refusal), uint64(q.admin.TS))
	n.respond(q, n.Now()+n.pdLatency())
}

// onSafePointRequest responds with the safe point that applies to the client's keyspace.
func (n *Network) onSafePointRequest(q *pendingQuery) {
	q.ts, q.collected = n.PD.SafePoint(q.client.keyspace)
	n.respond(q, n.Now()+n.pdLatency())
}

func (n *Network) pdLatency() ports.Instant {
	return kernel.TravelTime * ports.Instant(1+n.Chooser.Choose(choose.SiteOracleDelay, 16))
}
