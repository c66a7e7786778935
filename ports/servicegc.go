package ports

// GCWorker is the name of the GC worker's service safe point. That safe point never expires, and no GC barrier may use
// the name (PD: pkg/utils/keypath, GCWorkerServiceSafePointID).
const GCWorker = "gc_worker"

// ServiceGC is the part of a [Placement] for garbage collection on a PD without GC states, such as release 8.5. It
// covers service safe points, the GC safe point, and the keys that TiDB keeps in PD's etcd.
//
// ServiceGC takes the requests for which [AdminKind.ServiceGC] is true, and responds like [Admin]. Each request is one
// atomic step in PD. The steps are safe only in the order in which core/gc sends them.
type ServiceGC interface {
	AdministerServiceGC(req *AdminRequest, deadline Instant, tok Tok, sink Sink)
}

// The request types of [ServiceGC]. The requests that use etcd fail with [CauseUnimplemented] or [CauseRejected] if
// clients have no access to etcd.
const (
	// AdminGetGCSafePoint returns the cluster's GC safe point in New.
	AdminGetGCSafePoint AdminKind = firstServiceGC + iota
	// AdminUpdateGCSafePoint raises the GC safe point to TS, and returns the resulting safe point in New.
	AdminUpdateGCSafePoint
	// AdminUpdateService sets the service safe point Name to TS, unless TS is below the minimum service safe point. TTL is
	// rounded up to seconds, and a TTL of 0 deletes the safe point. PD does not report a rejection. The reply's Barrier is
	// the resulting minimum service safe point, without its TTL.
	AdminUpdateService
	// AdminDeleteService deletes the service safe point Name in etcd. Found reports whether it existed.
	AdminDeleteService
	// AdminServices lists the service safe points in etcd, except [GCWorker], in GC.Barriers. Their TTLs are relative to
	// TS, which must be a current timestamp.
	AdminServices
	// AdminSavedSafePoint reads from etcd the txn safe point that GC workers have published for the cluster, or for a
	// Keyspace with its own GC. It returns the safe point in New, or 0 if there is none.
	AdminSavedSafePoint
	// AdminPublishSafePoint raises the cluster's txn safe point in etcd to TS, and returns the resulting safe point in
	// New. It is rejected with [AdminRefusedGCStates] once a newer PD has written any GC state.
	AdminPublishSafePoint
	// AdminTiDBMinStartTS reads from etcd the minimum start_ts that TiDB servers have reported. If Found is true, Barrier
	// has that timestamp and the etcd key of the report.
	AdminTiDBMinStartTS
)

const firstServiceGC AdminKind = 128

// ServiceGC reports whether requests of the kind go to [ServiceGC] instead of [Admin].
func (k AdminKind) ServiceGC() bool { return k >= firstServiceGC }
