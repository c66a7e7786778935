//go:build overlay

package clientgo_test

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"

	"github.com/tikv/client-go/v2/config"
	"github.com/tikv/client-go/v2/rawkv"
	"github.com/tikv/client-go/v2/txnkv"
)

func TestConstructorsOfAHostOpenSimulatedClients(t *testing.T) {
	simtest.Run(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
		written := make(chan struct{})
		w.Host("shop", func(ctx context.Context) error {
			w.NoErr(errOf(rawkv.NewClient(ctx, nil, config.Security{ClusterSSLCA: "missing.pem"})))
			c, err := txnkv.NewClient([]string{"pd:2379"})
			w.NoErr(err)
			w.NoErr(write(w, c, "k").Commit(ctx))
			close(written)
			select {}
		})
		<-written
		require.Equal(w, "k", string(must(db.Get(w.Context(), []byte("k")))))
	})
}
