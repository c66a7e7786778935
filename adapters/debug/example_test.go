package debug_test

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"regexp"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/debug"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/serve"
)

// The page must be installed as a hook of the client that it shows.
func Example() {
	world, err := sim.New(sim.Config{})
	if err != nil {
		panic(err)
	}
	cluster, err := serve.Start(world, serve.Config{})
	if err != nil {
		panic(err)
	}
	defer cluster.Close()
	ctx, pd := context.Background(), []string{cluster.PD()}

	page := debug.New()
	db, err := tikvx.Open(ctx, pd, tikvx.WithHooks(page))
	if err != nil {
		panic(err)
	}
	defer db.Close(ctx)
	mux := http.NewServeMux()
	mux.Handle("/debug/tikvx", page.Handler(db))

	err = db.Update(ctx, func(_ context.Context, tx *tikvx.Txn) error { return tx.Put([]byte("k"), []byte("v")) })
	if err != nil {
		panic(err)
	}
	response := httptest.NewRecorder()
	mux.ServeHTTP(response, httptest.NewRequest(http.MethodGet, "/debug/tikvx", nil))
	for _, found := range regexp.MustCompile(`<h2>(.*)</h2>|<td>(update)<`).FindAllSubmatch(response.Body.Bytes(), -1) {
		fmt.Printf("%s%s\n", found[1], found[2])
	}
	// Output:
	// PD
	// Stores
	// Regions
	// Slowest calls of the last hour
	// update
}
