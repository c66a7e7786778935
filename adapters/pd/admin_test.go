package pd_test

import (
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/pdpb"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/tikvx/tikvx/adapters/clock"
	"github.com/tikvx/tikvx/adapters/pd"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/serve"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/ports/porttest"
)

// administer sends a request and returns PD's reply, which may be a rejection.
func (r *fixture) administer(req ports.AdminRequest) *ports.AdminReply {
	r.t.Helper()
	box := make(porttest.Mailbox, 1)
	r.client.Administer(&req, r.clock.Now().Add(time.Minute), ports.Tok{}, box)
	ev := box.Next(r.t)
	require.Equal(r.t, ports.EventPlaced, ev.Kind, ev.Cause.Text)
	return ev.Admin
}

func TestAdminContract(t *testing.T) {
	own, shared := ports.Keyspace{ID: 7, Name: "own", OwnGC: true}, ports.Keyspace{ID: 3, Name: "shared"}
	porttest.Admin(t, func(t *testing.T) *porttest.AdminRig {
		w, err := sim.New(sim.Config{Keyspaces: []ports.Keyspace{own, shared}})
		require.NoError(t, err)
		regions := w.Regions()
		quota := ports.ResourceGroup{Name: "quota", FillRate: 1000, BurstLimit: 1000}
		w.SetResourceGroup(quota)
		cluster, err := serve.Start(w, serve.Config{})
		require.NoError(t, err)
		t.Cleanup(cluster.Close)
		r := &fixture{t: t, clock: clock.New()}
		r.client, err = pd.Open(t.Context(), pd.Config{Endpoints: []string{cluster.PD()}, Clock: r.clock})
		require.NoError(t, err)
		t.Cleanup(func() {
			r.close()
			r.clock.Close()
		})
		return &porttest.AdminRig{
			Group: quota,
			Host:  r.host(), Admin: r.client, Own: own, Shared: shared,
			Regions:  []ports.RegionID{regions[0].ID, regions[1].ID},
			Silence:  func() { cluster.Do(func(w *sim.World) { w.SilencePD(ports.Forever) }) },
			Continue: func() { cluster.Do(func(w *sim.World) { w.ResumePD() }) },
			Close:    r.close,
		}
	})
}

// A rejection by PD is delivered as a reply. An error that prevents the request from reaching PD fails the call.
func TestAdminRejectionIsAReply(t *testing.T) {
	r := newFixture(t)
	ask := func() ports.Event {
		box := make(porttest.Mailbox, 1)
		deadline := r.clock.Now().Add(5 * time.Second)
		r.client.Administer(&ports.AdminRequest{Kind: ports.AdminGCState}, deadline, ports.Tok{}, box)
		return box.Next(t)
	}
	for err, want := range map[*pdpb.Error]ports.AdminRefusal{
		{Type: pdpb.ErrorType_UNKNOWN, Message: "[PD:gc:ErrDecreasingGCSafePoint]x"}: ports.AdminRefusedDecreasing,
		{Type: pdpb.ErrorType_UNKNOWN, Message: "etcdserver: request timed out"}:     ports.AdminRefusedOther,
	} {
		r.pd.do(func() { r.pd.gcError = err })
		ev := ask()
		require.Equal(t, ports.EventPlaced, ev.Kind)
		require.Equal(t, &ports.AdminReply{Refusal: want}, ev.Admin)
	}
	r.pd.do(func() {
		r.pd.requestErr = status.Error(codes.Unknown, "[PD:etcd:ErrEtcdTxnConflict]etcd transaction failed")
	})
	require.Equal(t, ports.AdminRefusedOther, ask().Admin.Refusal)
	for code, cause := range map[codes.Code]ports.CauseKind{
		codes.PermissionDenied: ports.CauseRejected, codes.Unavailable: ports.CauseConnection,
		codes.DeadlineExceeded: ports.CauseTimeout,
	} {
		r.pd.do(func() { r.pd.requestErr = status.Error(code, "[PD:x:Err]region not found, key: 5345435245") })
		ev := ask()
		require.Equal(t, ports.EventRefused, ev.Kind)
		require.Equal(t, cause, ev.Cause.Kind)
		require.NotContains(t, ev.Cause.Text, "5345435245")
		if code != codes.DeadlineExceeded {
			require.Contains(t, ev.Cause.Text, "region not found, key: ?")
		}
	}
}

// PD releases up to 8.5 have no codes for some errors, and later releases have several codes for one reason.
func TestRejectionsAreRecognizedAcrossVersions(t *testing.T) {
	r := newFixture(t)
	ask := func() ports.AdminRefusal { return r.administer(ports.AdminRequest{Kind: ports.AdminGCState}).Refusal }
	for _, c := range []struct {
		text string
		want ports.AdminRefusal
	}{
		{"keyspace does not exist", ports.AdminRefusedNoKeyspace},
		{"[PD:keyspace:ErrKeyspaceNotFound]keyspace does not exist", ports.AdminRefusedNoKeyspace},
		{"cannot modify default keyspace's state", ports.AdminRefusedReserved},
		{"[PD:keyspace:ErrModifyDefaultKeyspace]cannot modify default keyspace's state", ports.AdminRefusedReserved},
		{"[PD:keyspace:ErrModifyReservedKeyspace]cannot modify reserved keyspace's state", ports.AdminRefusedReserved},
	} {
		r.pd.do(func() { r.pd.gcError = &pdpb.Error{Type: pdpb.ErrorType_UNKNOWN, Message: c.text} })
		assert.Equal(t, c.want, ask(), c.text)
	}
	for _, text := range []string{
		"[PD:resourcemanager:ErrKeyspaceNotExists]the keyspace does not exist with id 7", "resource group not found",
	} {
		r.pd.do(func() { r.pd.requestErr = status.Error(codes.Unknown, text) })
		assert.Equal(t, ports.AdminRefusedNoGroup, ask(), text)
	}
}

// While PD scatters a region for one group, it rejects scattering that region for another group.
func TestScatterForSecondGroupFails(t *testing.T) {
	slow := sim.ChooserFunc(func(site sim.Site, n int) int {
		switch site {
		case sim.SiteScatter:
			return 1
		case sim.SiteDelay:
			return n - 1
		default:
			return 0
		}
	})
	w, err := sim.New(sim.Config{Chooser: slow})
	require.NoError(t, err)
	region := w.Regions()[0].ID
	cluster, err := serve.Start(w, serve.Config{})
	require.NoError(t, err)
	t.Cleanup(cluster.Close)
	r := &fixture{t: t, clock: clock.New()}
	r.client, err = pd.Open(t.Context(), pd.Config{Endpoints: []string{cluster.PD()}, Clock: r.clock})
	require.NoError(t, err)
	t.Cleanup(func() {
		r.close()
		r.clock.Close()
	})
	scatter := func(group string) []ports.RegionID {
		box := make(porttest.Mailbox, 1)
		r.client.Administer(&ports.AdminRequest{
			Kind: ports.AdminScatter, Regions: []ports.RegionID{region}, Group: group,
		}, r.clock.Now().Add(time.Minute), ports.Tok{}, box)
		return box.Next(t).Admin.Failed
	}
	var failed []ports.RegionID
	for i := 0; len(failed) == 0; i++ { // a scatter takes 128 ms of real time
		require.Less(t, i, 100)
		failed = scatter([]string{"g", "h"}[i%2])
	}
	require.Equal(t, []ports.RegionID{region}, failed)
}
