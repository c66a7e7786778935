//go:build overlay

package overlay

import (
	"context"
	"crypto/tls"
	"net/http"
	"os"
	"testing"
	"time"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
)

func TestHostThatExitsAfterAFaultStartsAgain(t *testing.T) {
	simtest.Check(t, sim.Config{}, testOf(func(w *simtest.World) {
		starts := 0
		w.Host("shop", func(ctx context.Context) error {
			starts++
			db, err := tikvx.Open(ctx, []string{"pd:2379"}, tikvx.WithTLSConfig(&tls.Config{}))
			if err != nil {
				os.Exit(1)
			}
			time.Sleep(2 * time.Second)
			return http.ListenAndServe(":80", http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
				put := func(_ context.Context, tx *tikvx.Txn) error { return tx.Put([]byte("k"), []byte("v")) }
				if db.Update(context.Background(), put) != nil {
					os.Exit(1)
				}
			}))
		})
		requireGet(w, "http://shop", "")
		keepCalling(w, "http://shop")
		w.Wait()
		requireGet(w, "http://shop", "")
		w.Sometimes("the host starts again", starts > 1)
	}))
}
