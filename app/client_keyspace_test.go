package app

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/ports"
)

func TestInvalidKeyspaceIDIsRejected(t *testing.T) {
	for id, possible := range map[ports.KeyspaceID]bool{
		0: true, key.LastKeyspace: true, key.LastKeyspace + 1: false, ports.NullKeyspace: false,
	} {
		p := newCluster(t).ports()
		p.Keyspace = func(string) (ports.Keyspace, bool) { return ports.Keyspace{ID: id}, true }
		_, err := enterKeyspace(t.Context(), &p, &clientSettings{keyspace: "k", hasKeyspace: true})
		if possible {
			require.NoError(t, err)
		} else {
			require.ErrorIs(t, err, ErrProtocol)
		}
	}
}
