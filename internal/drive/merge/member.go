package merge

import (
	"time"

	"github.com/tikvx/tikvx/ports"
)

// member is a request that may share a batch: a Get, a RawGet, a RawPut or a RawDelete. Its sink is nil once it has
// ended before its batch.
type member struct {
	// written is the key of a write.
	written keyHash
	// key and ts belong to a get. A batch keeps its writes in a [raw.Merged].
	key []byte
	ts  ports.Timestamp
	// limit is the header's MaxExecution.
	limit    time.Duration
	deadline ports.Instant
	tok      ports.Tok
	sink     ports.Sink
}

// class has the settings on which the members of a batch must agree.
type class struct {
	region       ports.RegionVersion
	peer         ports.Peer
	priority     ports.Priority
	api          ports.APIVersion
	keyspace     ports.KeyspaceID
	notFillCache bool
	staleRead    bool
	// cf is the column family of raw gets.
	source, cf string
}

func classOf(h *ports.Header, cf string) class {
	return class{h.Region, h.Peer, h.Priority, h.API, h.Keyspace, h.NotFillCache, h.StaleRead, h.RequestSource, cf}
}

// header returns the header of a request of the class.
func (c *class) header(limit time.Duration) *ports.Header {
	return &ports.Header{
		Region: c.region, Peer: c.peer, Priority: c.priority, API: c.api, Keyspace: c.keyspace,
		NotFillCache: c.notFillCache, StaleRead: c.staleRead, RequestSource: c.source, MaxExecution: limit,
	}
}

// isPlain reports whether a header says nothing about its own call, such as the locks that it has met, a task or trace,
// a resource group, or a choice among replicas.
func isPlain(h *ports.Header) bool {
	return h.Isolation == ports.IsolationSI && h.Via == (ports.Endpoint{}) && h.IDs == nil &&
		!h.ReplicaRead && !h.FromTiDB && !h.AllowedOnAlmostFull &&
		h.BusyThreshold == 0 && h.TxnSource == 0 && len(h.ResolvedLocks)+len(h.CommittedLocks) == 0 &&
		h.ResourceGroup == "" && len(h.ResourceGroupTag) == 0 && h.GroupPriority == 0 && h.Penalty == (ports.Penalty{})
}
