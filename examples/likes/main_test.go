// This test runs the service on a simulated cluster.

package main

import (
	"context"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
)

func TestEachUserCountsOnce(t *testing.T) {
	simtest.Check(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
		for _, user := range []string{"ada", "bob", "eve"} {
			w.Go(user, func(ctx context.Context) error {
				for {
					response := httptest.NewRecorder()
					routes(db).ServeHTTP(response, httptest.NewRequestWithContext(ctx, "PUT", "/posts/1/likes/"+user, nil))
					if response.Code != http.StatusServiceUnavailable {
						return nil
					}
				}
			})
		}
		w.Wait() // faults happen until here; then the cluster is healthy again

		total, err := like(w.Context(), db, "1", "zoe")
		w.NoErr(err)
		if total != 4 {
			w.Errorf("4 users have left %d likes", total)
		}
	})
}
