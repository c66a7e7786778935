// Command judge runs client-go against the simulated cluster and checks the results. It shares no code with tikvx. Its
// last line of output is the number of checks, or the failure.
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/pingcap/log"
	"github.com/tikv/client-go/v2/rawkv"
	"github.com/tikv/client-go/v2/tikv"
	"go.uber.org/zap"
)

// check is a named test that uses a client of type C.
type check[C any] struct {
	name string
	run  func(ctx context.Context, client C) error
}

func main() {
	pd := flag.String("pd", "", "PD of a cluster for transactions")
	rawPD := flag.String("raw-pd", "", "PD of a cluster for raw keys")
	flag.Parse()
	log.ReplaceGlobals(zap.NewNop(), nil)
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	n, err := runChecks(ctx, *pd, *rawPD)
	if err != nil {
		fmt.Fprintln(os.Stderr, "client-go:", err)
		os.Exit(1) //nolint:gocritic // the process ends
	}
	fmt.Println(n)
}

func runChecks(ctx context.Context, pd, rawPD string) (int, error) {
	store, err := open(pd)
	if err != nil {
		return 0, err
	}
	defer store.Close() //nolint:errcheck // the process ends
	if err := runAll(ctx, store, slices.Concat(txnChecks, lockChecks, recoveryChecks, adminChecks)); err != nil {
		return 0, err
	}
	raw, err := rawkv.NewClientWithOpts(ctx, []string{rawPD})
	if err != nil {
		return 0, err
	}
	defer raw.Close() //nolint:errcheck // the process ends
	return len(txnChecks) + len(lockChecks) + len(recoveryChecks) + len(adminChecks) + len(rawChecks),
		runAll(ctx, raw, rawChecks)
}

func runAll[C any](ctx context.Context, client C, checks []check[C]) error {
	for _, c := range checks {
		if err := c.run(ctx, client); err != nil {
			return fmt.Errorf("%s: %w", c.name, err)
		}
	}
	return nil
}

// open opens a client-go store with its real PD and RPC clients. Only the GC safe point, which client-go would watch in
// PD's etcd, is mocked.
func open(address string) (*tikv.KVStore, error) {
	client, err := tikv.NewPDClient([]string{address})
	if err != nil {
		return nil, err
	}
	codec := tikv.NewCodecPDClient(tikv.ModeTxn, client)
	rpc := tikv.NewRPCClient(tikv.WithCodec(codec.GetCodec()))
	return tikv.NewKVStore("judge", codec, tikv.NewMockSafePointKV(), rpc)
}
