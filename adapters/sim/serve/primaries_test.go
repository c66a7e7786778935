package serve

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/ports"
)

func TestOnlyThePrimariesOfTheLatestTransactionsAreKept(t *testing.T) {
	var p primaries
	for start := range ports.Timestamp(2*maxPrimaries + 1) {
		p.complete(&ports.FlushRequest{StartTS: start, Primary: []byte("p")})
	}
	require.Nil(t, p.lookUp(maxPrimaries-1))
	require.Equal(t, "p", string(p.lookUp(maxPrimaries)))
	require.Equal(t, "p", string(p.lookUp(2*maxPrimaries)))
}
