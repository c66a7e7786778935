package porttest

import (
	"reflect"
	"testing"
	"time"

	"github.com/tikvx/tikvx/ports"
)

// AdminRig is the fixture for a [ports.Admin]. All GC states of its PD have their initial values.
type AdminRig struct {
	Host
	Admin ports.Admin
	// Own is a keyspace with its own GC state. Shared is a keyspace that shares the cluster's GC state.
	Own, Shared ports.Keyspace
	// Regions are two regions that PD knows; both have leaders.
	Regions []ports.RegionID
	// Group is an otherwise unused resource group. Its fill rate is at most 1,000 request units per second, and its burst
	// limit equals its fill rate.
	Group ports.ResourceGroup
	// Silence makes PD accept requests without responding, until Continue is called.
	Silence, Continue func()
	// Close closes the adapter.
	Close func()
}

// Admin runs the contract of [ports.Admin].
func Admin(t *testing.T, open func(t *testing.T) *AdminRig) {
	t.Helper()
	run(t, adminContract, open)
}

var adminContract = []testCase[*AdminRig]{
	{"safe points only grow", checkSafePointsNeverDecrease},
	{"the GC safe point stays behind the txn safe point", checkGCSafePointLimit},
	{"a barrier holds the txn safe point", checkBarrierBlocksSafePoint},
	{"a barrier is listed, replaced and deleted", checkBarrierLifecycle},
	{"barriers that make no sense are refused", checkInvalidBarriers},
	{"a global barrier holds in every keyspace, and is listed", checkGlobalBarrier},
	{"a global barrier is at or above the floor", checkGlobalBarrierFloor},
	{"keyspaces have the GC state of their own, or share one", checkKeyspaceGCStates},
	{"keyspaces are found by name and by id", checkKeyspaceLookup},
	{"regions are scattered", checkScatter},
	{"the external timestamp only grows", checkExternalTimestamp},
	{"resource groups are found by name", checkResourceGroupLookup},
	{"tokens are granted as the group gets them", checkTokenGrants},
	{"nothing of a request is kept", checkAdminRequestNotRetained},
	{"a request ends at its deadline", func(t *testing.T, r *AdminRig) { r.calls(t).checkDeadline(t) }},
	{"close answers everything", func(t *testing.T, r *AdminRig) { r.calls(t).checkClose(t) }},
}

func (r *AdminRig) calls(t *testing.T) *pdCalls {
	return &pdCalls{
		Host: r.Host, silence: r.Silence, resume: r.Continue, close: r.Close,
		submit: func(deadline ports.Instant, tok ports.Tok, sink ports.Sink) {
			r.Admin.Administer(&ports.AdminRequest{Kind: ports.AdminGCState}, deadline, tok, sink)
		},
		successKind: ports.EventPlaced,
		mustSucceed: func() {
			t.Helper()
			r.state(t, ports.NullKeyspace)
		},
	}
}

// send sends a request to PD and returns the reply. It fails the test if there is no reply.
func (r *AdminRig) send(t *testing.T, req ports.AdminRequest) *ports.AdminReply {
	t.Helper()
	box := newInbox(t, r.Host)
	r.Admin.Administer(&req, r.Clock.Now().Add(longTimeout), tok(1), box)
	ev := box.awaitTok(tok(1))
	if ev.Kind != ports.EventPlaced || ev.Admin == nil {
		t.Fatalf("got %s instead of a reply", describeEvents([]ports.Event{ev}))
	}
	return ev.Admin
}

// mustAccept sends a request, checks that PD accepts it, and returns the reply.
func (r *AdminRig) mustAccept(t *testing.T, req ports.AdminRequest) *ports.AdminReply {
	t.Helper()
	a := r.send(t, req)
	if a.Refusal != ports.AdminAccepted {
		t.Fatalf("PD rejected %+v: %v", req, a.Refusal)
	}
	return a
}

// mustReject sends a request, and checks that the reply has the given rejection reason and no other field.
func (r *AdminRig) mustReject(t *testing.T, req ports.AdminRequest, why ports.AdminRefusal) {
	t.Helper()
	if a := r.send(t, req); !reflect.DeepEqual(a, &ports.AdminReply{Refusal: why}) {
		t.Fatalf("PD replied %+v to %+v instead of rejection %v", a, req, why)
	}
}

// expect fails the test unless got and want are deeply equal.
func expect[T any](t *testing.T, got, want T) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Fatalf("got %+v instead of %+v", got, want)
	}
}

func advanceTxn(k ports.KeyspaceID, ts ports.Timestamp) ports.AdminRequest {
	return ports.AdminRequest{Kind: ports.AdminAdvanceTxnSafePoint, Keyspace: k, TS: ts}
}

func advanceGC(k ports.KeyspaceID, ts ports.Timestamp) ports.AdminRequest {
	return ports.AdminRequest{Kind: ports.AdminAdvanceGCSafePoint, Keyspace: k, TS: ts}
}

func setBarrier(k ports.KeyspaceID, name string, ts ports.Timestamp, ttl time.Duration) ports.AdminRequest {
	return ports.AdminRequest{Kind: ports.AdminSetBarrier, Keyspace: k, Name: name, TS: ts, TTL: ttl}
}

func (r *AdminRig) state(t *testing.T, k ports.KeyspaceID) ports.GCState {
	t.Helper()
	return r.mustAccept(t, ports.AdminRequest{Kind: ports.AdminGCState, Keyspace: k, Barriers: true}).GC
}

func checkSafePointsNeverDecrease(t *testing.T, r *AdminRig) {
	const null = ports.NullKeyspace
	expect(t, r.state(t, null), ports.GCState{Keyspace: null})
	a := r.mustAccept(t, advanceTxn(null, 20))
	expect(t, [2]ports.Timestamp{a.Old, a.New}, [2]ports.Timestamp{0, 20})
	a = r.mustAccept(t, advanceTxn(null, 20))
	expect(t, [2]ports.Timestamp{a.Old, a.New}, [2]ports.Timestamp{20, 20})
	r.mustReject(t, advanceTxn(null, 19), ports.AdminRefusedDecreasing)
	a = r.mustAccept(t, advanceGC(null, 10))
	expect(t, [2]ports.Timestamp{a.Old, a.New}, [2]ports.Timestamp{0, 10})
	r.mustAccept(t, advanceGC(null, 10))
	r.mustReject(t, advanceGC(null, 9), ports.AdminRefusedDecreasing)
	expect(t, r.state(t, null), ports.GCState{Keyspace: null, TxnSafePoint: 20, GCSafePoint: 10})
}

func checkGCSafePointLimit(t *testing.T, r *AdminRig) {
	const null = ports.NullKeyspace
	r.mustReject(t, advanceGC(null, 1), ports.AdminRefusedBeyondTxn)
	r.mustAccept(t, advanceTxn(null, 20))
	r.mustReject(t, advanceGC(null, 21), ports.AdminRefusedBeyondTxn)
	r.mustAccept(t, advanceGC(null, 20))
	expect(t, r.state(t, null), ports.GCState{Keyspace: null, TxnSafePoint: 20, GCSafePoint: 20})
}

func checkBarrierBlocksSafePoint(t *testing.T, r *AdminRig) {
	const null = ports.NullKeyspace
	r.mustAccept(t, setBarrier(null, "backup", 30, ports.Forever))
	r.mustAccept(t, setBarrier(null, "cdc", 25, ports.Forever))
	a := r.mustAccept(t, advanceTxn(null, 25))
	expect(t, [2]any{a.New, a.Blocker}, [2]any{ports.Timestamp(25), ""})
	if a = r.mustAccept(t, advanceTxn(null, 40)); a.New != 25 || a.Old != 25 || a.Blocker == "" {
		t.Fatalf("the lower barrier does not hold: %+v", a)
	}
	r.mustAccept(t, ports.AdminRequest{Kind: ports.AdminDeleteBarrier, Keyspace: null, Name: "cdc"})
	if a = r.mustAccept(t, advanceTxn(null, 40)); a.New != 30 || a.Old != 25 || a.Blocker == "" {
		t.Fatalf("the higher barrier does not hold: %+v", a)
	}
	r.mustAccept(t, ports.AdminRequest{Kind: ports.AdminDeleteBarrier, Keyspace: null, Name: "backup"})
	a = r.mustAccept(t, advanceTxn(null, 40))
	expect(t, [2]any{a.New, a.Blocker}, [2]any{ports.Timestamp(40), ""})
}

func checkBarrierLifecycle(t *testing.T, r *AdminRig) {
	const null = ports.NullKeyspace
	expect(t, r.mustAccept(t, setBarrier(null, "b", 5, ports.Forever)).Barrier,
		ports.Barrier{Name: "b", TS: 5, TTL: ports.Forever})
	a := r.mustAccept(t, setBarrier(null, "a", 7, time.Hour-time.Millisecond))
	if b := a.Barrier; b.Name != "a" || b.TS != 7 || b.TTL < time.Hour || b.TTL > time.Hour+2*time.Second {
		t.Fatalf("a barrier of an hour is reported as %+v", b)
	}
	got := r.state(t, null).Barriers
	if len(got) != 2 || got[0].Name != "a" || got[1] != (ports.Barrier{Name: "b", TS: 5, TTL: ports.Forever}) {
		t.Fatalf("the barriers are %+v", got)
	}
	without := r.mustAccept(t, ports.AdminRequest{Kind: ports.AdminGCState, Keyspace: null})
	expect(t, without.GC, ports.GCState{Keyspace: null})

	r.mustAccept(t, setBarrier(null, "b", 3, ports.Forever))
	remove := ports.AdminRequest{Kind: ports.AdminDeleteBarrier, Keyspace: null, Name: "b"}
	a = r.mustAccept(t, remove)
	expect(t, [2]any{a.Found, a.Barrier}, [2]any{true, ports.Barrier{Name: "b", TS: 3, TTL: ports.Forever}})
	a = r.mustAccept(t, remove)
	expect(t, [2]any{a.Found, a.Barrier}, [2]any{false, ports.Barrier{}})
}

func checkInvalidBarriers(t *testing.T, r *AdminRig) {
	const null = ports.NullKeyspace
	r.mustAccept(t, advanceTxn(null, 20))
	r.mustReject(t, setBarrier(null, "b", 19, ports.Forever), ports.AdminRefusedBehindTxn)
	r.mustAccept(t, setBarrier(null, "b", 20, ports.Forever))
	r.mustReject(t, setBarrier(null, "b", 30, 0), ports.AdminRefusedArgument)
	r.mustReject(t, setBarrier(null, "", 30, ports.Forever), ports.AdminRefusedArgument)
	r.mustReject(t, setBarrier(null, "gc_worker", 30, ports.Forever), ports.AdminRefusedReserved)
	for name, why := range map[string]ports.AdminRefusal{
		"": ports.AdminRefusedArgument, "gc_worker": ports.AdminRefusedReserved,
	} {
		r.mustReject(t, ports.AdminRequest{Kind: ports.AdminDeleteBarrier, Keyspace: null, Name: name}, why)
	}
	for _, req := range []ports.AdminRequest{
		{Kind: ports.AdminSetGlobalBarrier, Name: "b", TS: 30, TTL: 0},
		{Kind: ports.AdminSetGlobalBarrier, TS: 30, TTL: ports.Forever},
		{Kind: ports.AdminDeleteGlobalBarrier},
	} {
		r.mustReject(t, req, ports.AdminRefusedArgument)
	}
}

func setGlobalBarrier(name string, ts ports.Timestamp) ports.AdminRequest {
	return ports.AdminRequest{Kind: ports.AdminSetGlobalBarrier, Name: name, TS: ts, TTL: ports.Forever}
}

func checkGlobalBarrier(t *testing.T, r *AdminRig) {
	all := r.mustAccept(t, setGlobalBarrier("all", 0)).Barrier
	expect(t, all, ports.Barrier{Name: "all", TS: all.TS, TTL: ports.Forever})
	for _, k := range []ports.KeyspaceID{ports.NullKeyspace, r.Own.ID} {
		if a := r.mustAccept(t, advanceTxn(k, all.TS+10)); a.New != all.TS || a.Blocker == "" {
			t.Fatalf("keyspace %d is not held: %+v", k, a)
		}
		state := r.state(t, k)
		expect(t, state.Barriers, nil)
		expect(t, state.Global, []ports.Barrier{all})
	}
	remove := ports.AdminRequest{Kind: ports.AdminDeleteGlobalBarrier, Name: "all"}
	a := r.mustAccept(t, remove)
	expect(t, [2]any{a.Found, a.Barrier}, [2]any{true, all})
	expect(t, r.mustAccept(t, remove).Found, false)
	expect(t, r.state(t, r.Own.ID).Global, nil)
	expect(t, r.mustAccept(t, advanceTxn(r.Own.ID, all.TS+10)).New, all.TS+10)
}

func checkGlobalBarrierFloor(t *testing.T, r *AdminRig) {
	issued := r.mustAccept(t, ports.AdminRequest{Kind: ports.AdminMinTimestamp}).New
	if a := r.send(t, setGlobalBarrier("a", issued)); a.Refusal != ports.AdminRefusedBelowFloor || a.New <= issued {
		t.Fatalf("PD replied %+v to a first global barrier at the issued timestamp %d", a, issued)
	}
	floor := r.mustAccept(t, setGlobalBarrier("a", 0)).Barrier.TS
	expect(t, floor > issued, true)
	r.mustAccept(t, setGlobalBarrier("a", floor))
	r.mustAccept(t, setGlobalBarrier("b", floor+10))
	expect(t, r.mustAccept(t, setGlobalBarrier("c", 0)).Barrier.TS, floor)
	refusal := &ports.AdminReply{Refusal: ports.AdminRefusedBelowFloor, New: floor}
	expect(t, r.send(t, setGlobalBarrier("d", floor-1)), refusal)
}

func checkKeyspaceGCStates(t *testing.T, r *AdminRig) {
	r.mustAccept(t, advanceTxn(r.Own.ID, 50))
	r.mustAccept(t, advanceTxn(ports.NullKeyspace, 20))
	r.mustAccept(t, setBarrier(r.Own.ID, "own", 60, ports.Forever))
	r.mustAccept(t, setBarrier(r.Shared.ID, "shared", 30, ports.Forever))
	expect(t, r.state(t, r.Own.ID), ports.GCState{
		Keyspace: r.Own.ID, TxnSafePoint: 50, Barriers: []ports.Barrier{{Name: "own", TS: 60, TTL: ports.Forever}},
	})
	shared := ports.GCState{
		Keyspace: ports.NullKeyspace, TxnSafePoint: 20,
		Barriers: []ports.Barrier{{Name: "shared", TS: 30, TTL: ports.Forever}},
	}
	expect(t, r.state(t, r.Shared.ID), shared)
	expect(t, r.state(t, ports.NullKeyspace), shared)
	r.mustReject(t, advanceTxn(r.Shared.ID, 60), ports.AdminRefusedSharedGC)
	r.mustReject(t, advanceGC(r.Shared.ID, 1), ports.AdminRefusedSharedGC)
	const unknown = 0xABCDEF
	r.mustReject(t, advanceTxn(unknown, 60), ports.AdminRefusedNoKeyspace)
	r.mustReject(t, setBarrier(unknown, "b", 60, ports.Forever), ports.AdminRefusedNoKeyspace)
	r.mustReject(t, ports.AdminRequest{Kind: ports.AdminGCState, Keyspace: unknown}, ports.AdminRefusedNoKeyspace)
	r.mustReject(t, ports.AdminRequest{
		Kind: ports.AdminDeleteBarrier, Keyspace: unknown, Name: "b",
	}, ports.AdminRefusedNoKeyspace)
}

func checkKeyspaceLookup(t *testing.T, r *AdminRig) {
	for _, k := range []ports.Keyspace{r.Own, r.Shared} {
		expect(t, r.mustAccept(t, ports.AdminRequest{Kind: ports.AdminKeyspace, Name: k.Name}).Keyspace, k)
		expect(t, r.mustAccept(t, ports.AdminRequest{Kind: ports.AdminKeyspaceByID, Keyspace: k.ID}).Keyspace, k)
	}
	r.mustReject(t, ports.AdminRequest{Kind: ports.AdminKeyspace, Name: "missing"}, ports.AdminRefusedNoKeyspace)
	r.mustReject(t, ports.AdminRequest{Kind: ports.AdminKeyspaceByID, Keyspace: 0xABCDEF}, ports.AdminRefusedNoKeyspace)
}

func checkScatter(t *testing.T, r *AdminRig) {
	const unknown = 999_999_999
	expect(t, r.mustAccept(t, ports.AdminRequest{Kind: ports.AdminScatter, Regions: r.Regions}).Failed, nil)
	for _, id := range r.Regions {
		for r.mustAccept(t, ports.AdminRequest{Kind: ports.AdminScattering, Region: id}).Scattering {
		}
	}
	some := []ports.RegionID{r.Regions[0], unknown}
	expect(t, r.mustAccept(t, ports.AdminRequest{
		Kind: ports.AdminScatter, Regions: some, Group: "g",
	}).Failed, []ports.RegionID{unknown})
	r.mustReject(t, ports.AdminRequest{
		Kind: ports.AdminScatter, Regions: []ports.RegionID{unknown},
	}, ports.AdminRefusedNoRegion)
	expect(t, r.mustAccept(t, ports.AdminRequest{Kind: ports.AdminScattering, Region: unknown}).Scattering, false)
}

func checkExternalTimestamp(t *testing.T, r *AdminRig) {
	get := ports.AdminRequest{Kind: ports.AdminExternalTimestamp}
	set := func(ts ports.Timestamp) ports.AdminRequest {
		return ports.AdminRequest{Kind: ports.AdminSetExternalTimestamp, TS: ts}
	}
	expect(t, *r.mustAccept(t, get), ports.AdminReply{})
	expect(t, *r.mustAccept(t, set(20)), ports.AdminReply{New: 20})
	expect(t, *r.mustAccept(t, set(20)), ports.AdminReply{New: 20, Found: true})
	r.mustReject(t, set(19), ports.AdminRefusedDecreasing)
	r.mustReject(t, set(ports.MaxTimestamp), ports.AdminRefusedFuture)
	expect(t, *r.mustAccept(t, get), ports.AdminReply{New: 20})
	expect(t, *r.mustAccept(t, set(21)), ports.AdminReply{New: 21})
}

func checkResourceGroupLookup(t *testing.T, r *AdminRig) {
	ask := func(name string) ports.AdminRequest {
		return ports.AdminRequest{Kind: ports.AdminResourceGroup, Keyspace: ports.NullKeyspace, Name: name}
	}
	expect(t, r.mustAccept(t, ask(r.Group.Name)).Resources, r.Group)
	if g := r.mustAccept(t, ask("default")).Resources; g.BurstLimit >= 0 {
		t.Fatalf("the default group has a quota: %+v", g)
	}
	r.mustReject(t, ask("missing"), ports.AdminRefusedNoGroup)
}

func checkTokenGrants(t *testing.T, r *AdminRig) {
	ask := func(name string, units float64) ports.AdminRequest {
		return ports.AdminRequest{
			Kind: ports.AdminAcquireTokens, Keyspace: ports.NullKeyspace, Name: name,
			Tokens: ports.TokenRequest{
				Client: 7, Units: units, Period: 5 * time.Second, Used: ports.Consumption{ReadUnits: 1, Reads: 8},
			},
		}
	}
	expect(t, r.mustAccept(t, ask(r.Group.Name, 1)).Tokens, ports.TokenGrant{Units: 1})
	const hugeDemand = 1e7
	for range 3 { // a new group starts with some tokens
		g := r.mustAccept(t, ask(r.Group.Name, hugeDemand)).Tokens
		if g.Units <= 0 || g.Units >= hugeDemand || g.Over <= 0 || g.Over > 5*time.Second || g.Unlimited {
			t.Fatalf("%v units were asked for, and granted %+v", float64(hugeDemand), g)
		}
	}
	expect(t, r.mustAccept(t, ask(r.Group.Name, 0)).Tokens, ports.TokenGrant{})
	expect(t, r.mustAccept(t, ask("default", hugeDemand)).Tokens, ports.TokenGrant{Units: hugeDemand, Unlimited: true})
	r.mustReject(t, ask("missing", 1), ports.AdminRefusedNoGroup)
}

func checkAdminRequestNotRetained(t *testing.T, r *AdminRig) {
	box := newInbox(t, r.Host)
	req := &ports.AdminRequest{Kind: ports.AdminScatter, Regions: []ports.RegionID{r.Regions[0], r.Regions[1]}}
	r.Admin.Administer(req, r.Clock.Now().Add(longTimeout), tok(1), box)
	clear(req.Regions)
	*req = ports.AdminRequest{}
	ev := box.awaitTok(tok(1))
	if ev.Kind != ports.EventPlaced || len(ev.Admin.Failed) != 0 {
		t.Fatalf("got %s", describeEvents([]ports.Event{ev}))
	}
}
