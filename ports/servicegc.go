package ports

// GCWorker is the service safe point of garbage collectors. It never expires, and no barrier may have its name (PD:
// pkg/utils/keypath, GCWorkerServiceSafePointID).
const GCWorker = "gc_worker"

// ServiceGC offers the calls with which garbage is collected on a PD without GC states, such as that of release 8.5:
// service safe points, the GC safe point, and the keys that TiDB keeps in PD's etcd. A [Placement] may implement it,
// too; without it, barriers and garbage collection need a PD with GC states.
//
// It takes the requests for which [AdminKind.ServiceGC] holds, and answers as [Admin] does. Each is one atomic step at
// PD. None is safe by itself: core/gc decides their order.
type ServiceGC interface {
	AdministerServiceGC(req *AdminRequest, deadline Instant, tok Tok, sink Sink)
}

// The requests of [ServiceGC]. Those that use etcd end with [CauseUnimplemented] or [CauseRejected] where clients have
// no access to it.
const (
	// AdminGetGCSafePoint asks for the cluster's GC safe point, which is New.
	AdminGetGCSafePoint AdminKind = firstServiceGC + iota
	// AdminUpdateGCSafePoint raises the GC safe point to TS. New is where it is afterwards.
	AdminUpdateGCSafePoint
	// AdminUpdateService sets the service safe point Name to TS for TTL, which is rounded up to seconds, unless TS is
	// below the lowest service safe point; a TTL of 0 deletes it. PD reports no refusal: Barrier is the lowest one
	// afterwards, without its TTL.
	AdminUpdateService
	// AdminDeleteService deletes the service safe point Name in etcd. Found says whether it was there.
	AdminDeleteService
	// AdminServices lists the service safe points in etcd, but for [GCWorker], as GC.Barriers. Their TTLs count from
	// TS, a current timestamp.
	AdminServices
	// AdminSavedSafePoint asks etcd for the txn safe point that collectors have published for the cluster, or for a
	// Keyspace with a GC of its own. It is New, 0 if there is none.
	AdminSavedSafePoint
	// AdminPublishSafePoint raises the cluster's txn safe point in etcd to TS. New is where it is afterwards. It is
	// [AdminRefusedGCStates] once a PD with GC states has written any of them.
	AdminPublishSafePoint
	// AdminTiDBMinStartTS asks etcd for the lowest start timestamp that a TiDB server has reported. If one is Found,
	// Barrier has it and the key of the report.
	AdminTiDBMinStartTS
)

const firstServiceGC AdminKind = 128

// ServiceGC reports whether requests of the kind go to [ServiceGC] instead of [Admin].
func (k AdminKind) ServiceGC() bool { return k >= firstServiceGC }
