package txn

import (
	"slices"
	"time"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// statusBroadcast sends BroadcastTxnStatus to the stores with peers of the regions in which a pipelined transaction has
// locks. Those stores get the transaction's min_commit_ts, and later its outcome. Otherwise the transaction's locks
// would hold back the resolved timestamp, which stale reads and change feeds depend on (tikv:
// components/resolved_ts/src/resolver.rs). No response is awaited, and correctness does not depend on the broadcast.
type statusBroadcast struct {
	stores []ports.StoreID
}

// broadcastTimeout is the timeout of a BroadcastTxnStatus request (client-go: 5 s).
const broadcastTimeout = 5 * time.Second

// add adds the stores of a region.
func (a *statusBroadcast) add(r *sm.Region) {
	for i := range r.Peers {
		if at, found := slices.BinarySearch(a.stores, r.Peers[i].Store); !found {
			a.stores = slices.Insert(a.stores, at, r.Peers[i].Store)
		}
	}
}

// send sends a transaction status to the reachable stores.
func (a *statusBroadcast) send(
	env *sm.Env, now ports.Instant, t *commonParams, status ports.TxnStatus, out *sm.Effects,
) {
	status.StartTS = t.startTS
	req := &ports.BroadcastTxnStatusRequest{Statuses: []ports.TxnStatus{status}}
	for _, id := range a.stores {
		s := env.Stores.Store(id)
		if s == nil || s.Liveness != sm.Reachable {
			continue
		}
		hdr := &ports.Header{
			Peer: ports.Peer{Store: id}, Priority: t.attributes.Priority, RequestSource: t.attributes.RequestSource,
			MaxExecution: broadcastTimeout,
		}
		out.Send(env.Token(), ports.Endpoint{Store: id, Address: s.Address}, hdr, req, now.Add(broadcastTimeout))
	}
}

func (a *statusBroadcast) clone() statusBroadcast { return statusBroadcast{slices.Clone(a.stores)} }

func (a *statusBroadcast) fingerprint(h *sm.Hash) {
	h.Int(len(a.stores))
	for _, id := range a.stores {
		h.Uint(uint64(id))
	}
}
