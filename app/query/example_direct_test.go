package query_test

import (
	"context"
	"fmt"
	"log"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/query"
)

// This example sends a request to each region of a range, and reads a stream of a store. The simulated stores have toy
// methods. adapters/sim/serve has examples with the messages of kvproto.
func ExampleDirect() {
	ctx := context.Background()
	db, _, err := embed.Open(sim.Config{Splits: [][]byte{[]byte("m")}}) // a program calls tikvx.Open
	if err != nil {
		log.Fatal(err)
	}
	defer db.Close(ctx)

	d := query.NewDirect(db, app.LowPriority())
	echo := query.Method{Name: sim.MethodEcho, Header: 1, Fault: 1, ReadOnly: true}
	for piece, err := range d.Locate(ctx, []app.KeyRange{{Start: []byte("a"), End: []byte("z")}}) {
		if err != nil {
			log.Fatal(err)
		}
		response, err := d.Call(ctx, piece.Region, echo, fmt.Appendf(nil, "%s", piece.Ranges))
		if err != nil {
			log.Fatal(err)
		}
		fmt.Printf("%s\n", response)
	}
	for message, err := range d.Stream(ctx, 1, sim.MethodSpell, []byte("hi")) {
		if err != nil {
			log.Fatal(err)
		}
		fmt.Printf("%s\n", message)
	}
	// Output:
	// [{a m}]
	// [{m z}]
	// h
	// i
}
