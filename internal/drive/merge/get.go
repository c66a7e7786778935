package merge

import (
	"time"

	"github.com/tikvx/tikvx/ports"
)

// get is a Get or a RawGet. Its sink is nil once it has expired.
type get struct {
	verb ports.Verb
	key  []byte
	cf   string
	ts   ports.Timestamp
	// limit is the header's MaxExecution.
	limit    time.Duration
	deadline ports.Instant
	tok      ports.Tok
	sink     ports.Sink
}

// getOf reports whether a request can be merged, and describes it. The key is borrowed.
func getOf(h *ports.Header, req ports.Request) (g get, ok bool) {
	switch q := req.(type) {
	case *ports.GetRequest:
		g, ok = get{verb: ports.VerbGet, key: q.Key, ts: q.TS}, !q.NeedCommitTS
	case *ports.RawGetRequest:
		g, ok = get{verb: ports.VerbRawGet, key: q.Key, cf: q.CF}, true
	}
	g.limit = h.MaxExecution
	return g, ok && isPlain(h)
}

// isPlain reports whether a header says nothing about its own call, such as the locks that it has met, a task or trace,
// a resource group, an earlier attempt, or a choice among replicas.
func isPlain(h *ports.Header) bool {
	return h.Isolation == ports.IsolationSI && h.Via == (ports.Endpoint{}) && h.IDs == nil &&
		!h.IsRetry && !h.ReplicaRead && !h.StaleRead && !h.FromTiDB && !h.AllowedOnAlmostFull &&
		h.BusyThreshold == 0 && h.TxnSource == 0 && len(h.ResolvedLocks)+len(h.CommittedLocks) == 0 &&
		h.ResourceGroup == "" && len(h.ResourceGroupTag) == 0 && h.GroupPriority == 0 && h.Penalty == (ports.Penalty{})
}

// request returns the request that the get was made from.
func (g *get) request() ports.Request {
	if g.verb == ports.VerbGet {
		return &ports.GetRequest{Key: g.key, TS: g.ts}
	}
	return &ports.RawGetRequest{Key: g.key, CF: g.cf}
}

// class has the settings on which the gets of a batch must agree.
type class struct {
	region       ports.RegionVersion
	peer         ports.Peer
	priority     ports.Priority
	api          ports.APIVersion
	keyspace     ports.KeyspaceID
	notFillCache bool
	source, cf   string
}

func classOf(h *ports.Header, g *get) class {
	return class{h.Region, h.Peer, h.Priority, h.API, h.Keyspace, h.NotFillCache, h.RequestSource, g.cf}
}

// header returns the header of a request of the class.
func (c *class) header(limit time.Duration) *ports.Header {
	return &ports.Header{
		Region: c.region, Peer: c.peer, Priority: c.priority, API: c.api, Keyspace: c.keyspace,
		NotFillCache: c.notFillCache, RequestSource: c.source, MaxExecution: limit,
	}
}
