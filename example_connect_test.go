package tikvx_test

import (
	"cmp"
	"context"
	"fmt"
	"net"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/serve"
)

// One string, such as an environment variable, describes the cluster.
func ExampleParseURL() {
	endpoints, opts, err := tikvx.ParseURL("tikv://pd1:2379,[fd00::2]:2379?keyspace=app&ca=/etc/tikv/ca.pem")
	if err != nil {
		panic(err)
	}
	fmt.Println(endpoints, len(opts)) // for tikvx.Open(ctx, endpoints, opts...)

	_, _, err = tikvx.ParseURL("tikv://pd1:2379?keyspac=app")
	fmt.Println(err)
	// Output:
	// [pd1:2379 [fd00::2]:2379] 2
	// tikvx: open: misuse (URL): parameter "keyspac" is none of keyspace, ca, cert and key
}

// A program outside the cluster's network reaches the servers through forwarded ports.
func ExampleWithDialer() {
	world, err := sim.New(sim.Config{})
	if err != nil {
		panic(err)
	}
	cluster, err := serve.Start(world, serve.Config{})
	if err != nil {
		panic(err)
	}
	defer cluster.Close()

	// An entry for each server whose advertised address cannot be reached.
	forwarded := map[string]string{"pd.invalid:2379": cluster.PD()}
	dial := func(ctx context.Context, address string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "tcp", cmp.Or(forwarded[address], address))
	}
	ctx := context.Background()
	db, err := tikvx.Open(ctx, []string{"pd.invalid:2379"}, tikvx.WithDialer(dial))
	if err != nil {
		panic(err)
	}
	defer db.Close(ctx)
	fmt.Println(db.Ping(ctx))
	// Output: <nil>
}
