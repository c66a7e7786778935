package execute

import (
	"bytes"
	"slices"

	"github.com/tikvx/tikvx/adapters/sim/message"
	"github.com/tikvx/tikvx/adapters/sim/network"
	"github.com/tikvx/tikvx/ports"
)

// Violation is a request that ends the process of a real store, which no correct client sends. The simulated store goes
// on, and answers it as well as it can.
type Violation struct {
	// Client is the name of the process that has sent the request.
	Client string
	// Request describes the request, Reason says what is wrong with it.
	Request, Reason string
}

// String returns all of it in one line.
func (v Violation) String() string {
	return "client " + v.Client + " has sent a request that ends the process of a TiKV: " + v.Reason + ": " + v.Request
}

// violation reports a request of a client, and panics when there is no function for it.
func (srv *Server) violation(c *network.Call, reason string) {
	v := Violation{Client: c.Client.Name(), Request: message.Describe(c.To.Store, &c.Header, c.Request), Reason: reason}
	srv.Printf("!! %s", v)
	if srv.Violated == nil {
		panic("sim: " + v.String())
	}
	srv.Violated(v)
}

// forbidden returns what is wrong with a request that no store survives, whatever it keeps; "" if nothing is.
func (srv *Server) forbidden(req ports.Request) string {
	if srv.Config.StrictColumnFamilies && WritesTxnFamily(req) {
		return "a raw write goes to a column family of transactions"
	}
	switch q := req.(type) {
	case *ports.PrewriteRequest:
		if len(q.Mutations) > 1 {
			return keyTwice(req)
		}
	case *ports.PessimisticLockRequest, *ports.FlushRequest, *ports.BatchRollbackRequest, *ports.ResolveLockRequest:
		return keyTwice(req)
	case *ports.RawBatchPutRequest:
		if q.CF == "lock" {
			return keyTwice(req)
		}
	case *ports.ScanLockRequest:
		// components/raftstore/src/store/txn_ext.rs: scan_locks
		if len(q.Range.End) > 0 && bytes.Compare(q.Range.Start, q.Range.End) > 0 {
			return "the range begins above its end"
		}
	case *ports.RawGetKeyTTLRequest:
		// src/storage/raw/store.rs: raw_get_key_ttl
		if srv.Config.API == APIV1 {
			return "the store has no times to live"
		}
	case *ports.UnsafeDestroyRangeRequest:
		// src/server/service/kv.rs: unsafe_destroy_range
		if len(q.Range.Start) == 0 || len(q.Range.End) == 0 {
			return "the range lacks a bound"
		}
	case *ports.BroadcastTxnStatusRequest:
		// src/storage/mod.rs: update_txn_status_cache
		if slices.ContainsFunc(q.Statuses, func(s ports.TxnStatus) bool {
			return s.Completed && !s.RolledBack && s.CommitTS == 0
		}) {
			return "a transaction is completed, and neither committed nor rolled back"
		}
	}
	return ""
}

// WritesTxnFamily reports whether a request is a raw write to the column family "write" or "lock". A store's resolved
// timestamp takes what is written there for records of transactions, and panics at some keys
// (components/resolved_ts/src/cmd.rs: group_row_changes; endpoint.rs: track_change_log).
func WritesTxnFamily(req ports.Request) bool {
	var family string
	switch q := req.(type) {
	case *ports.RawPutRequest:
		family = q.CF
	case *ports.RawBatchPutRequest:
		family = q.CF
	case *ports.RawDeleteRequest:
		family = q.CF
	case *ports.RawBatchDeleteRequest:
		family = q.CF
	case *ports.RawDeleteRangeRequest:
		family = q.CF
	case *ports.RawCompareAndSwapRequest:
		family = q.CF
	}
	return family == "write" || family == "lock"
}

// keyTwice says that a write has a key twice: its changes cannot be decoded for the resolved timestamp
// (components/resolved_ts/src/cmd.rs: group_row_changes).
func keyTwice(req ports.Request) string {
	if keys := ports.KeysOf(req); keys.Repeat() {
		return "a key is there twice"
	}
	return ""
}

// forbiddenHere returns what is wrong with a request that a store does not survive because of a lock that it has.
func (srv *Server) forbiddenHere(hdr *ports.Header, req ports.Request) string {
	switch q := req.(type) {
	case *ports.BufferBatchGetRequest:
		// src/storage/mod.rs: buffer_batch_get
		for _, key := range q.Keys {
			l := srv.Engine.Lock(key)
			if l != nil && l.StartTS == q.StartTS && (l.Kind == ports.KindPessimisticLock || l.Kind == ports.KindLock) {
				return "the transaction holds a lock without data"
			}
		}
	case *ports.BatchRollbackRequest:
		return srv.sharedPrimary(q.Keys, q.StartTS)
	case *ports.ResolveLockRequest:
		return srv.resolvesSharedPrimary(hdr, q)
	}
	return ""
}

// sharedPrimary says that a transaction that is rolled back has a shared lock that is its own primary
// (src/storage/txn/actions/check_txn_status.rs: rollback_shared_lock).
func (srv *Server) sharedPrimary(keys [][]byte, start ports.Timestamp) string {
	for _, key := range keys {
		for _, l := range srv.Engine.Lock(key).Shared() {
			if l.StartTS == start && bytes.Equal(l.Primary, key) {
				return "a shared lock is its own primary"
			}
		}
	}
	return ""
}

// resolvesSharedPrimary is sharedPrimary for a request that may name no keys, and several transactions.
func (srv *Server) resolvesSharedPrimary(hdr *ports.Header, q *ports.ResolveLockRequest) (reason string) {
	keys := q.Keys
	if len(keys) == 0 && q.CommitTS == 0 {
		var found ports.ScanLockReply
		all := &ports.ScanLockRequest{MaxTS: ports.MaxTimestamp}
		srv.Engine.ScanLock(all, srv.Regions.ByID[hdr.Region.ID].Extent(), &found)
		for i := range found.Locks {
			if len(found.Locks[i].Shared) > 0 {
				keys = append(keys, found.Locks[i].Key)
			}
		}
	}
	for _, t := range append([]ports.TxnInfo{{StartTS: q.StartTS, CommitTS: q.CommitTS}}, q.Txns...) {
		if t.CommitTS == 0 && reason == "" {
			reason = srv.sharedPrimary(keys, t.StartTS)
		}
	}
	return reason
}
