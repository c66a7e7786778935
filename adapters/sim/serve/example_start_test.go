package serve_test

import (
	"fmt"
	"log"
	"strings"
	"time"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/serve"
)

// A Go test serves a cluster on free ports, without starting the command.
func ExampleStart() {
	world, err := sim.New(sim.Config{Epoch: time.Now().Add(-time.Second).UnixMilli()}) // today's time for PD
	if err != nil {
		log.Fatal(err)
	}
	cluster, err := serve.Start(world, serve.Config{}) // clients connect to cluster.PD()
	if err != nil {
		log.Fatal(err)
	}
	defer cluster.Close()

	host, _, _ := strings.Cut(cluster.PD(), ":")
	fmt.Println(host)
	// Output: 127.0.0.1
}
