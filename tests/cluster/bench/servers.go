package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"regexp"
	"runtime"

	"github.com/tikvx/tikvx/tests/cluster/rig"
)

// target is the cluster on which the programs are compared.
type target struct {
	pd string
	// name describes the servers and their versions.
	name string
	// isTiKV is false for unistore. The simulator then runs the operations that unistore does not support.
	isTiKV bool
}

func usesTiKV() bool { return os.Getenv("TIKV_SERVER") != "" }

// withTarget calls measure with the cluster given by -pd, or else with a cluster that it starts. A store panic is an
// error.
func withTarget(ctx context.Context, root string, o options, measure func(target) error) error {
	if o.pd != "" {
		return measure(target{pd: o.pd, name: "the cluster at " + o.pd, isTiKV: true})
	}
	servers, err := rig.FromEnvironment(ctx, root)
	if err != nil {
		return err
	}
	name := fmt.Sprintf("%v, %d store", servers, o.stores)
	if o.stores > 1 {
		name += "s"
	}
	fmt.Fprintln(os.Stderr, "bench: on", name)
	if !servers.Real() {
		fmt.Fprintln(os.Stderr, "bench: set TIKV_SERVER and PD_SERVER to run on a real TiKV")
	}
	dir, err := os.MkdirTemp("", "tikvx-bench-")
	if err != nil {
		return err
	}
	config := rig.Config{Stores: o.stores, TiKV: withoutLoadSplits()}
	if o.readQueue > 0 {
		config.TiKV["readpool.unified.max-tasks-per-worker"] = o.readQueue
	}
	cluster, err := rig.Start(ctx, servers, dir, config)
	if err == nil {
		err = measure(target{pd: cluster.Endpoint, name: name, isTiKV: cluster.Real})
		cluster.Close()
		panics, failure := cluster.Panics()
		for _, text := range panics {
			failure = errors.Join(failure, errors.New(text))
		}
		err = errors.Join(err, failure)
	}
	if err != nil && ctx.Err() == nil {
		return fmt.Errorf("%w; data and logs are kept in %s", err, dir)
	}
	return errors.Join(err, os.RemoveAll(dir))
}

// withoutLoadSplits returns the settings with which TiKV splits no region for its load, so that an operation has the
// same regions in each round.
func withoutLoadSplits() rig.Settings {
	return rig.Settings{
		"split.qps-threshold": 1 << 40, "split.byte-threshold": 1 << 40, "split.region-cpu-overload-threshold-ratio": 0,
	}
}

// machine describes the machine that clients and servers share.
func machine() string {
	model := runtime.GOARCH
	info, _ := os.ReadFile("/proc/cpuinfo") // the fallback is the architecture
	if found := regexp.MustCompile(`model name\s*: (.+)`).FindSubmatch(info); found != nil {
		model = string(found[1])
	}
	return fmt.Sprintf("%d cores (%s), %s", runtime.NumCPU(), model, runtime.Version())
}
