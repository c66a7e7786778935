// Command limit measures the maximum throughput of a BatchCommands stream, using a minimal loop without client logic.
// It is the upper bound in tests/cluster/bench and speaks the protocol of tests/support/workload/measure.
package main

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"

	"github.com/pingcap/log"
	pd "github.com/tikv/pd/client"
	"go.uber.org/zap"

	"github.com/tikvx/tikvx/tests/support/workload/measure"
)

func main() {
	endpoint := flag.String("pd", "127.0.0.1:2379", "PD endpoint")
	raw := flag.Bool("raw", false, "the cluster has raw keys")
	flag.Parse()
	log.ReplaceGlobals(zap.NewNop(), nil)
	if err := serve(context.Background(), *endpoint, *raw); err != nil {
		fmt.Fprintln(os.Stderr, "limit:", err)
		os.Exit(1)
	}
}

func serve(ctx context.Context, endpoint string, raw bool) error {
	client, err := pd.NewClientWithContext(ctx, []string{endpoint}, pd.SecurityOption{})
	if err != nil {
		return err
	}
	defer client.Close()
	return measure.Serve(ctx, measure.Program{
		Prepare: func(ctx context.Context, name string) (measure.Operation, error) {
			return prepare(ctx, client, name, raw)
		},
	}, os.Stdin, os.Stdout)
}

func prepare(ctx context.Context, client pd.Client, name string, raw bool) (measure.Operation, error) {
	at := &regionCache{client: client, raw: raw, streams: map[string]*batchStream{}}
	if err := at.reload(ctx, nil); err != nil {
		return nil, err
	}
	oracle, err := dialPD(ctx, client)
	if err != nil {
		return nil, err
	}
	keys, value := measure.LoadedKeys(), measure.Value()
	switch name {
	case "snapshot-get":
		ts := oracle.next()
		return func(ctx context.Context, random *rand.Rand, _ int) error { return at.read(ctx, keys.One(random), ts) }, nil
	case "txn-get":
		return func(ctx context.Context, random *rand.Rand, _ int) error {
			return at.read(ctx, keys.One(random), oracle.next())
		}, nil
	case "raw-get":
		return func(ctx context.Context, random *rand.Rand, _ int) error { return at.rawGet(ctx, keys.One(random)) }, nil
	case "raw-put", "raw-put-unordered":
		atomic := name == "raw-put"
		return func(ctx context.Context, random *rand.Rand, worker int) error {
			return at.rawPut(ctx, measure.OwnKey(random, worker), value, atomic)
		}, nil
	case "txn-put-fast":
		return func(ctx context.Context, random *rand.Rand, worker int) error {
			start := oracle.next()
			return at.commit(ctx, measure.OwnKey(random, worker), value, start, oracle.next())
		}, nil
	}
	return nil, fmt.Errorf("unknown operation %q", name)
}
