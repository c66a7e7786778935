package porttest

import (
	"testing"
	"time"

	"github.com/tikvx/tikvx/ports"
)

// ServiceGCRig is the fixture for a [ports.ServiceGC]. Its PD has no GC states, and no garbage collection has run on
// it.
type ServiceGCRig struct {
	Host
	Calls ports.ServiceGC
	// Now is a current timestamp of PD.
	Now ports.Timestamp
}

// serviceCalls lets the helpers of [AdminRig] call a [ports.ServiceGC].
type serviceCalls struct{ ports.ServiceGC }

// Administer implements [ports.Admin].
func (c serviceCalls) Administer(req *ports.AdminRequest, deadline ports.Instant, tok ports.Tok, sink ports.Sink) {
	c.AdministerServiceGC(req, deadline, tok, sink)
}

// ServiceGC runs the contract tests of [ports.ServiceGC]. They run in sequence on one PD, which may be a real PD.
func ServiceGC(t *testing.T, rig *ServiceGCRig) {
	t.Helper()
	r := &AdminRig{Host: rig.Host, Admin: serviceCalls{rig.Calls}}
	checkServiceSafePoints(t, r, rig.Now)
	checkServiceGCNeverDecreases(t, r)
	expect(t, r.mustAccept(t, ports.AdminRequest{Kind: ports.AdminTiDBMinStartTS}).Found, false)
}

func checkServiceSafePoints(t *testing.T, r *AdminRig, now ports.Timestamp) {
	update := func(name string, ts ports.Timestamp, ttl time.Duration, lowest ports.Barrier) {
		t.Helper()
		reply := r.mustAccept(t, ports.AdminRequest{Kind: ports.AdminUpdateService, Name: name, TS: ts, TTL: ttl})
		expect(t, reply.Barrier, lowest)
	}
	list := func() []ports.Barrier {
		return r.mustAccept(t, ports.AdminRequest{Kind: ports.AdminServices, TS: now}).GC.Barriers
	}
	backup := ports.Barrier{Name: "backup", TS: 20}
	update("backup", 20, ports.Forever, ports.Barrier{Name: ports.GCWorker})
	update(ports.GCWorker, 50, ports.Forever, backup)
	update("late", 19, time.Hour, backup) // below the minimum: ignored without an error
	update("cdc/1", 30, time.Hour, backup)
	services := list()
	if len(services) != 2 || (services[1].TTL-time.Hour).Abs() > time.Minute {
		t.Fatalf("the services are %+v", services)
	}
	expect(t, services, []ports.Barrier{
		{Name: "backup", TS: 20, TTL: ports.Forever}, {Name: "cdc/1", TS: 30, TTL: services[1].TTL},
	})

	update("cdc/1", 19, time.Hour, backup) // below the minimum: the earlier safe point stays
	for _, found := range []bool{true, false} {
		expect(t, r.mustAccept(t, ports.AdminRequest{Kind: ports.AdminDeleteService, Name: "backup"}).Found, found)
	}
	update(ports.GCWorker, 60, ports.Forever, ports.Barrier{Name: "cdc/1", TS: 30})
	update("cdc/1", 0, 0, ports.Barrier{Name: ports.GCWorker, TS: 60})
	update(ports.GCWorker, 59, ports.Forever, ports.Barrier{Name: ports.GCWorker, TS: 60})
	expect(t, len(list()), 0)

	update("brief", 61, time.Minute+time.Millisecond, ports.Barrier{Name: ports.GCWorker, TS: 60})
	update(ports.GCWorker, 70, ports.Forever, ports.Barrier{Name: "brief", TS: 61})
}

func checkServiceGCNeverDecreases(t *testing.T, r *AdminRig) {
	for _, kinds := range [][2]ports.AdminKind{
		{ports.AdminSavedSafePoint, ports.AdminPublishSafePoint}, {ports.AdminGetGCSafePoint, ports.AdminUpdateGCSafePoint},
	} {
		read := ports.AdminRequest{Kind: kinds[0], Keyspace: ports.NullKeyspace}
		expect(t, r.mustAccept(t, read).New, 0)
		// etcd stores the safe point as text, and "9" sorts after "100".
		for _, step := range [][2]ports.Timestamp{{9, 9}, {100, 100}, {99, 100}, {100, 100}} {
			expect(t, r.mustAccept(t, ports.AdminRequest{Kind: kinds[1], TS: step[0]}).New, step[1])
			expect(t, r.mustAccept(t, read).New, step[1])
		}
	}
	expect(t, r.mustAccept(t, ports.AdminRequest{Kind: ports.AdminSavedSafePoint, Keyspace: 7}).New, 0)
}
