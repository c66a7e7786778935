// Command bank runs client-go transfers on accounts that another client has created and uses concurrently, so that each
// client meets the other's locks. Its last line of output is the report in JSON.
package main

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/log"
	"github.com/tikv/client-go/v2/txnkv"
	"go.uber.org/zap"

	"github.com/tikvx/tikvx/tests/support/workload/bank"
)

func main() {
	pd := flag.String("pd", "127.0.0.1:2379", "PD endpoint")
	keyspace := flag.String("keyspace", "", "keyspace, which selects API v2")
	prefix := flag.String("prefix", "bank", "prefix of the bank's keys")
	accounts := flag.Int("accounts", 1000, "number of accounts")
	initial := flag.Uint64("initial", 100, "balance with which every account started")
	workers := flag.Int("workers", 4, "concurrent workers")
	length := flag.Duration("for", 5*time.Second, "length of the run; SIGTERM ends it earlier")
	mixed := flag.Bool("mixed", false, "async commits, commits in two phases and pessimistic transactions in turn")
	pause := flag.Duration("pause", 0, "pause after each transfer and each audit")
	flag.Parse()
	log.ReplaceGlobals(zap.NewNop(), nil)
	report, err := run(*pd, *keyspace, *length, *mixed, bank.Config{
		Prefix: *prefix, Name: "client-go", Accounts: *accounts, Workers: *workers, Initial: *initial,
		CallTimeout: 40 * time.Second, Pause: *pause,
	})
	if err == nil {
		err = json.NewEncoder(os.Stdout).Encode(report)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "client-go bank:", err)
		os.Exit(1)
	}
}

func run(pd, keyspace string, length time.Duration, mixed bool, config bank.Config) (bank.Report, error) {
	var options []txnkv.ClientOpt
	if keyspace != "" {
		options = append(options, txnkv.WithAPIVersion(kvrpcpb.APIVersion_V2), txnkv.WithKeyspace(keyspace))
	}
	client, err := txnkv.NewClient([]string{pd}, options...)
	if err != nil {
		return bank.Report{}, err
	}
	defer client.Close() //nolint:errcheck // the process ends
	b := bank.Join(db{client: client, mixed: mixed, begun: new(atomic.Uint64)}, config)
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	ctx, cancel := context.WithTimeout(ctx, length)
	defer cancel()
	b.Run(ctx)
	return b.Audit(context.Background())
}
