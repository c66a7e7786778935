// Command conform runs the scripts of tests/conform on the simulated cluster and on independent stores. All scripts run
// on unistore, and the RawKV scripts also run on client-go's mock. A difference that the script does not explain is a
// failure.
//
// The simulated cluster must also reproduce the recorded responses of a real TiKV, and must respond to random commands
// over gRPC as it does in process.
//
// With -tikv and -pd, the command instead starts a real TiKV from these binaries and compares it with the simulated
// cluster using random commands.
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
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
	flag.Parse()
	play := run
	if *feed {
		play = func(ctx context.Context) (bool, error) { return recordFeed(ctx, *tikv, *pd) }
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
	testdata := filepath.Join(root, "tests", "conform", "testdata")
	lacking, err := conform.Read(filepath.Join(testdata, "lacking"))
	if err != nil {
		return false, err
	}
	scripts := map[string][]*conform.Script{}
	n := 0
	for _, folder := range folders {
		if scripts[folder], err = conform.Scripts(filepath.Join(testdata, folder)); err != nil {
			return false, err
		}
		n += len(scripts[folder])
	}
	simulated, err := onSimulator(scripts)
	if err != nil {
		return false, err
	}
	truth, err := compareRecorded(filepath.Join(root, "tests", "conform"))
	if err != nil {
		return false, err
	}
	unistore, err := onUnistore(ctx, root, lacking, scripts)
	if err != nil {
		return false, err
	}
	mock, err := onMock(ctx, root, lacking, scripts[raw])
	if err != nil {
		return false, err
	}
	random, err := onServed(ctx)
	if err != nil {
		return false, err
	}
	for _, s := range []*score{simulated, truth, unistore, mock} {
		s.print()
	}
	random.print("over the wire")
	ok := simulated.passed == n && truth.passed == truth.scripts && unistore.passed == n &&
		mock.passed == len(scripts[raw]) && simulated.probesOK && unistore.probesOK && mock.probesOK &&
		random.differences == 0
	fmt.Printf("conform: scripts=%d sim=%d/%d truth=%d/%d unistore=%d/%d explained=%d\n", n, simulated.passed, n,
		truth.passed, truth.scripts, unistore.passed, n, unistore.explained+mock.explained)
	return ok, nil
}

// compareRecorded compares the simulated cluster with the recorded responses of a real TiKV.
func compareRecorded(dir string) (*score, error) {
	s := newScore("sim, as recorded of TiKV")
	for _, folder := range conform.RecordedIn(dir) {
		scripts, err := conform.Scripts(folder.Path)
		if err != nil {
			return nil, err
		}
		if err := s.play(scripts, folder.Raw); err != nil {
			return nil, err
		}
	}
	return s, nil
}

// onSimulator runs all scripts on the simulator.
func onSimulator(scripts map[string][]*conform.Script) (*score, error) {
	s := newScore("sim")
	for _, folder := range folders {
		if err := s.play(scripts[folder], folder == raw); err != nil {
			return nil, err
		}
	}
	return s, nil
}

// play runs each script on a new simulated cluster.
func (s *score) play(scripts []*conform.Script, raw bool) error {
	for _, script := range scripts {
		target, end, err := conform.Simulated(raw)
		if err != nil {
			return err
		}
		s.add(script.Play(target, nil))
		end()
	}
	return nil
}
