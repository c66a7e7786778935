package control_test

import (
	"fmt"
	"log"
	"net/http"
	"time"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/control"
	"github.com/tikvx/tikvx/adapters/sim/serve"
	"github.com/tikvx/tikvx/ports"
)

// A Go test serves a cluster with a control port, so that a program in another language can use both.
func Example() {
	world, err := sim.New(sim.Config{Epoch: time.Now().Add(-time.Second).UnixMilli()}) // today's time for PD
	if err != nil {
		log.Fatal(err)
	}
	cluster, err := serve.Start(world, serve.Config{}) // clients connect to cluster.PD()
	if err != nil {
		log.Fatal(err)
	}
	defer cluster.Close()
	port, err := control.Start(cluster, control.Config{}) // optional; the page is at port.URL()
	if err != nil {
		log.Fatal(err)
	}
	defer port.Close()

	resp, err := http.Post(port.URL()+"/api/stores/2/crash", "", nil)
	if err != nil {
		log.Fatal(err)
	}
	defer resp.Body.Close()
	cluster.Do(func(w *sim.World) { fmt.Println(resp.Status, w.StoreStatus(ports.StoreID(2)).Crashed) })
	// Output: 200 OK true
}
