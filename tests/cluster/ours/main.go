// Command ours measures tikvx for tests/cluster/bench. It speaks the protocol of tests/support/workload/measure.
package main

import (
	"context"
	"flag"
	"fmt"
	"io"
	"os"
	"time"

	"google.golang.org/grpc/grpclog"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/prometheus"
	"github.com/tikvx/tikvx/tests/support/workload/measure"
)

func main() {
	pd := flag.String("pd", "127.0.0.1:2379", "PD endpoint")
	profile := flag.String("cpuprofile", "", "write a CPU profile of everything to this file")
	simulated := flag.Bool("simulated", false, "the stores are those of tikvx serve, which run only toy plans")
	raw := flag.Bool("raw", false, "the cluster has raw keys")
	metrics := flag.Bool("metrics", false, "record Prometheus metrics, as client-go always does")
	spread := flag.Bool("spread", false, "use tikvx.WithSpreadConnections")
	unmerged := flag.Bool("unmerged", false, "use tikvx.WithoutMergedReads and WithoutMergedWrites")
	flag.Parse()
	var options []tikvx.ClientOption
	if *metrics {
		options = append(options, tikvx.WithHooks(prometheus.New()))
	}
	if *unmerged {
		options = append(options, tikvx.WithoutMergedReads(), tikvx.WithoutMergedWrites())
	}
	if *spread {
		options = append(options, tikvx.WithSpreadConnections())
	}
	if err := serve(*pd, *profile, measure.Plan(*simulated), *raw, options); err != nil {
		fmt.Fprintln(os.Stderr, "ours:", err)
		os.Exit(1)
	}
}

func serve(pd, profile string, plan []byte, raw bool, options []tikvx.ClientOption) error {
	dials := new(measure.Dials)
	grpclog.SetLoggerV2(grpclog.NewLoggerV2(dials, io.Discard, os.Stderr))
	ctx := context.Background()
	open, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	db, err := tikvx.Open(open, []string{pd}, options...)
	if err != nil {
		return err
	}
	defer db.Close(ctx) //nolint:errcheck // the process ends
	stop, err := startProfile(profile)
	if err != nil {
		return err
	}
	defer stop()
	if raw {
		return measure.Serve(ctx, rawProgram(db, dials), os.Stdin, os.Stdout)
	}
	return measure.Serve(ctx, measure.Program{
		Load:      func(ctx context.Context) error { return load(ctx, db, measure.LoadedKeys()) },
		LoadTable: func(ctx context.Context) error { return loadTable(ctx, db) },
		Prepare: func(ctx context.Context, name string) (measure.Operation, error) {
			return prepare(ctx, db, name, plan)
		},
		Large: func(ctx context.Context, name string, keys int) error { return writeLarge(ctx, db, name, keys) },
		Dials: dials,
	}, os.Stdin, os.Stdout)
}
