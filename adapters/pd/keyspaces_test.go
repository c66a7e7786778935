package pd_test

import (
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/apipb"
	"github.com/pingcap/kvproto/pkg/keyspacepb"
	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/clock"
	"github.com/tikvx/tikvx/adapters/pd"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/serve"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/ports/porttest"
)

// A keyspace without a numeric ID must not be mistaken for the default keyspace.
func TestKeyspaceWithoutIDIsNotDefault(t *testing.T) {
	identity := &keyspacepb.KeyspaceMeta_KeyspaceIdentity{
		KeyspaceIdentity: &apipb.KeyspaceIdentity{NamespaceId: 1, KeyspaceId: 2},
	}
	for _, c := range []struct {
		meta *keyspacepb.KeyspaceMeta
		want ports.KeyspaceID
	}{
		{&keyspacepb.KeyspaceMeta{Keyspace: &keyspacepb.KeyspaceMeta_Id{Id: 7}}, 7},
		{&keyspacepb.KeyspaceMeta{Name: "DEFAULT"}, ports.DefaultKeyspace}, // older PD versions omit the ID 0
		{&keyspacepb.KeyspaceMeta{Keyspace: identity}, ports.NullKeyspace},
		{nil, ports.NullKeyspace},
	} {
		require.Equal(t, c.want, pd.KeyspaceOf(c.meta).ID)
	}
}

// All keyspaces are listed, although PD returns at most 128 at a time.
func TestKeyspacesAreListedInPages(t *testing.T) {
	all := []ports.Keyspace{{ID: ports.DefaultKeyspace, Name: "DEFAULT"}}
	for id := ports.KeyspaceID(1); id < 200; id++ {
		all = append(all, ports.Keyspace{ID: id, Name: fmt.Sprint("k", id)})
	}
	w, err := sim.New(sim.Config{Chooser: sim.Boring{}, Keyspaces: all[1:]})
	require.NoError(t, err)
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
	reply := r.administer(ports.AdminRequest{Kind: ports.AdminKeyspaces})
	require.Equal(t, ports.AdminAccepted, reply.Refusal)
	require.Equal(t, all, reply.Keyspaces)
}

// PD responds to a keyspace creation only after splitting the keyspace's regions. PD waits up to 30 s for the split,
// and the call must not time out meanwhile.
func TestSlowKeyspaceCreationSucceeds(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, n *network) {
		r := n.open(t, n.pd(t))
		// The gRPC connection already exists. Redirect new connections to the HTTP server.
		listener, address := n.listen()
		n.mu.Lock()
		n.listeners[r.pd.address] = n.listeners[address]
		n.mu.Unlock()
		web := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			select {
			case <-time.After(29 * time.Second):
				_, _ = fmt.Fprint(w, `{"id": 7, "name": "app", "state": "ENABLED"}`)
			case <-t.Context().Done():
			}
		})}
		go web.Serve(listener)
		t.Cleanup(func() { _ = web.Close() })
		box := make(porttest.Mailbox, 1)
		create := ports.AdminRequest{Kind: ports.AdminCreateKeyspace, Name: "app"}
		r.client.Administer(&create, r.clock.Now().Add(time.Minute), ports.Tok{}, box)
		ev := <-box
		require.Equal(t, ports.EventPlaced, ev.Kind, ev.Cause.Text)
		require.Equal(t, ports.Keyspace{ID: 7, Name: "app"}, ev.Admin.Keyspace)
	})
}
