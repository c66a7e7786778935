// Command lone runs a single client-go caller until standard input is closed. It prints the time of each response; see
// [lone.Write].
package main

import (
	"context"
	"flag"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/pingcap/log"
	tikverr "github.com/tikv/client-go/v2/error"
	"github.com/tikv/client-go/v2/txnkv"
	"go.uber.org/zap"

	"github.com/tikvx/tikvx/tests/support/workload/lone"
)

func main() {
	pd := flag.String("pd", "127.0.0.1:2379", "PD endpoint")
	timeout := flag.Duration("timeout", time.Second, "timeout of each call")
	flag.Parse()
	log.ReplaceGlobals(zap.NewNop(), nil)
	if err := run(*pd, *timeout); err != nil {
		fmt.Fprintln(os.Stderr, "client-go lone:", err)
		os.Exit(1)
	}
}

func run(pd string, timeout time.Duration) error {
	client, err := txnkv.NewClient([]string{pd})
	if err != nil {
		return err
	}
	defer client.Close() //nolint:errcheck // the process ends
	ts, err := client.CurrentTimestamp("global")
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(context.Background())
	go func() {
		defer cancel()
		_, _ = io.Copy(io.Discard, os.Stdin) // waits for EOF
	}()
	lone.Run(ctx, timeout, func(ctx context.Context) error {
		if _, err := client.GetSnapshot(ts).Get(ctx, lone.Key); err != nil && !tikverr.IsErrNotFound(err) {
			return err
		}
		return nil
	}, func(at time.Time) {
		if err := lone.Write(os.Stdout, at); err != nil {
			cancel()
		}
	})
	return nil
}
