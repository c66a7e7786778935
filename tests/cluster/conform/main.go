// Command conform runs the scripts of tests/conform on the simulated cluster, which must also reproduce the recorded
// responses of a real TiKV, and must respond to random commands over gRPC as it does in process. If
// TIKV_SERVER and PD_SERVER give the paths of binaries, the command also plays the scripts on that real TiKV.
//
// With -tikv and -pd, the command instead starts a real TiKV from these binaries and compares it with the simulated
// cluster using random commands. With -record or -record-feed, it records that TiKV's responses to scripts.
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"time"

	"github.com/tikvx/tikvx/tests/cluster/rig"
	"github.com/tikvx/tikvx/tests/conform"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	ctx, cancel := context.WithTimeout(ctx, 10*time.Minute)
	defer cancel()
	tikv := flag.String("tikv", "", "`path` of a tikv-server: play random commands on it, and nothing else")
	pd := flag.String("pd", "", "`path` of the pd-server for it")
	first := flag.Uint64("seed", 0, "of the first random commands for -tikv")
	sequences := flag.Uint64("sequences", 100, "of random commands of each kind for -tikv")
	feed := flag.Bool("record-feed", false, "record the scripts of the change feed on -tikv, in place of random commands")
	record := flag.String("record", "", "record these `scripts` on -tikv, such as txn/get,raw/cas")
	flag.Parse()
	play := run
	if *feed {
		play = func(ctx context.Context) (bool, error) { return recordFeed(ctx, *tikv, *pd) }
	} else if *record != "" {
		play = func(ctx context.Context) (bool, error) {
			return recordScripts(ctx, *tikv, *pd, strings.Split(*record, ","))
		}
	} else if *tikv != "" || *pd != "" {
		play = func(ctx context.Context) (bool, error) { return onTiKV(ctx, *tikv, *pd, *first, *sequences) }
	}
	ok, err := play(ctx)
	if err != nil {
		fmt.Fprintln(os.Stderr, "conform: failed:", err)
	}
	if err != nil || !ok {
		os.Exit(1) //nolint:gocritic // the children die with this process
	}
}

// folders lists the script directories. The raw scripts need a RawKV cluster.
var folders = []string{"txn", "store", "raw"}

const raw = "raw"

func run(ctx context.Context) (bool, error) {
	root, err := rig.Root()
	if err != nil {
		return false, err
	}
	dir := filepath.Join(root, "tests", "conform")
	var simulated, truth score
	for _, folder := range folders {
		if err := simulated.play(filepath.Join(dir, "testdata", folder), folder == raw); err != nil {
			return false, err
		}
	}
	for _, folder := range conform.RecordedIn(dir) {
		if err := truth.play(folder.Path, folder.Raw); err != nil {
			return false, err
		}
	}
	random, err := onServed(ctx)
	if err != nil {
		return false, err
	}
	simulated.print("sim")
	truth.print("sim, as recorded of TiKV")
	random.print("over the wire")
	fmt.Printf("conform: scripts=%d sim=%d/%[1]d truth=%[3]d/%d\n", simulated.scripts, simulated.passed, truth.passed,
		truth.scripts)
	ok := simulated.passed == simulated.scripts && truth.passed == truth.scripts && random.differences == 0
	if !hasRealTiKV() {
		return ok, nil
	}
	same, err := replay(ctx, root)
	return ok && same, err
}
