package pd_test

import (
	"fmt"
	"testing"

	"github.com/pingcap/kvproto/pkg/apipb"
	"github.com/pingcap/kvproto/pkg/keyspacepb"
	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/clock"
	"github.com/tikvx/tikvx/adapters/pd"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/serve"
	"github.com/tikvx/tikvx/ports"
)

// TestKeyspaceWithoutNumber: what has no number is not taken for the default keyspace.
func TestKeyspaceWithoutNumber(t *testing.T) {
	identity := &keyspacepb.KeyspaceMeta_KeyspaceIdentity{
		KeyspaceIdentity: &apipb.KeyspaceIdentity{NamespaceId: 1, KeyspaceId: 2},
	}
	for _, c := range []struct {
		meta *keyspacepb.KeyspaceMeta
		want ports.KeyspaceID
	}{
		{&keyspacepb.KeyspaceMeta{Keyspace: &keyspacepb.KeyspaceMeta_Id{Id: 7}}, 7},
		{&keyspacepb.KeyspaceMeta{Name: "DEFAULT"}, ports.DefaultKeyspace}, // older versions of PD leave 0 out
		{&keyspacepb.KeyspaceMeta{Keyspace: identity}, ports.NullKeyspace},
		{nil, ports.NullKeyspace},
	} {
		require.Equal(t, c.want, pd.KeyspaceOf(c.meta).ID)
	}
}

// TestManyKeyspaces: all keyspaces are listed, although PD returns only 128 at a time.
func TestManyKeyspaces(t *testing.T) {
	all := []ports.Keyspace{{ID: ports.DefaultKeyspace, Name: "DEFAULT"}}
	for id := ports.KeyspaceID(1); id < 200; id++ {
		all = append(all, ports.Keyspace{ID: id, Name: fmt.Sprint("k", id)})
	}
	w, err := sim.New(sim.Config{Chooser: sim.Boring{}, Keyspaces: all[1:]})
	require.NoError(t, err)
	cluster, err := serve.Start(w, serve.Config{})
	require.NoError(t, err)
	t.Cleanup(cluster.Close)
	r := &rig{t: t, clock: clock.New()}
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
