package execute

import (
	"fmt"
	"time"

	"github.com/tikvx/tikvx/adapters/sim/mvcc"
	"github.com/tikvx/tikvx/adapters/sim/network"
	"github.com/tikvx/tikvx/adapters/sim/store"
	"github.com/tikvx/tikvx/ports"
)

// maxDrift is how far a timestamp may be ahead of PD's (storage.max-ts.max-drift).
const maxDrift = 60 * time.Second

// RaisesMaxTS returns the timestamp to which a request raises max_ts, the greatest that a store has seen, 0 when to
// none. One that PD has not reached, [ports.MaxTimestamp] excepted, ends the store's process by default.
func RaisesMaxTS(req ports.Request) ports.Timestamp {
	ts, _ := raises(req)
	return ts
}

// raises returns the timestamp to which a request raises max_ts, 0 when to none. exact: it must not be ahead of PD at
// all, unless TiDB has sent it (components/concurrency_manager: require_request_origin_check).
func raises(req ports.Request) (ts ports.Timestamp, exact bool) {
	switch q := req.(type) {
	case *ports.GetRequest:
		return q.TS, false
	case *ports.PrewriteRequest:
		return insertsAt(q.Mutations, q.StartTS), false
	case *ports.CommitRequest:
		return 0, false
	}
	return otherRaises(req)
}

// otherRaises is raises for the commands that are less frequent.
func otherRaises(req ports.Request) (ts ports.Timestamp, exact bool) {
	switch q := req.(type) {
	case *ports.BufferBatchGetRequest:
		return q.StartTS, false
	case *ports.ScanLockRequest:
		return q.MaxTS, true
	case *ports.FlushRequest:
		return insertsAt(q.Mutations, q.StartTS), false
	case *ports.PessimisticLockRequest:
		return mvcc.ReadTS(q), false
	case *ports.CheckTxnStatusRequest:
		return mvcc.MaxTS(q), true
	case *ports.CheckSecondaryLocksRequest:
		return q.StartTS, true
	}
	return ports.ReadTS(req), false
}

// insertsAt returns the start of a transaction whose prewrite reads, because a key must not exist
// (txn/actions/prewrite.rs: prewrite_with_generation).
func insertsAt(list []ports.Mutation, start ports.Timestamp) ports.Timestamp {
	for i := range list {
		if k := list[i].Kind; k == ports.KindInsert || k == ports.KindCheckNotExists {
			return start
		}
	}
	return 0
}

// ahead raises max_ts to the timestamp of a request, and reports whether that is out of PD's reach, so that the request
// is refused (concurrency_manager: update_max_ts; src/storage/errors.rs: extract_region_error). Stale reads raise
// nothing.
//
// TiKV's default is to end its process: the request is a [Violation]. The answer is that of a TiKV with
// storage.max-ts.action-on-invalid-update = "error". A store that cannot ask PD lets the timestamp pass.
func (srv *Server) ahead(s *store.Store, c *network.Call, f *ports.RegionFault) bool {
	if srv.Service.On {
		// Clients of another keyspace group read from the store all the time.
		s.MaxTS = max(s.MaxTS, network.InOtherGroup(srv.PD.Last()))
	}
	ts, exact := raises(c.Request)
	if ts == ports.MaxTimestamp || c.Header.StaleRead {
		return false
	}
	if limit := srv.PD.Last(); ts > limit && srv.PD.Serves() {
		// PD may have allocated every timestamp of the past millisecond.
		limit = max(limit, ports.ComposeTimestamp(srv.PD.Clock().UnixMilli()+1, 0))
		if !exact || c.Header.FromTiDB {
			limit = ports.ComposeTimestamp(limit.Physical()+maxDrift.Milliseconds(), limit.Logical())
		}
		if ts > limit {
			text := fmt.Sprintf("invalid max_ts update: %d exceeds the limit %d", ts, limit)
			*f = ports.RegionFault{Kind: ports.FaultOther, Text: text}
			srv.violation(c, "a timestamp is ahead of PD")
			return true
		}
	}
	s.MaxTS = max(s.MaxTS, ts)
	return false
}
