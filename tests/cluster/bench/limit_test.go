package main

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/mvcc"
	"github.com/tikvx/tikvx/adapters/sim/serve"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/cluster/rig"
	"github.com/tikvx/tikvx/tests/support/workload/measure"
)

// TestLimitFollowsRegions checks that the minimal loop keeps working on a simulated cluster while regions split and
// leaders move.
func TestLimitFollowsRegions(t *testing.T) {
	w, err := sim.New(sim.Config{})
	if err != nil {
		t.Fatal(err)
	}
	cluster, err := serve.Start(w, serve.Config{})
	if err != nil {
		t.Fatal(err)
	}
	defer cluster.Close()
	root, err := rig.Root()
	if err != nil {
		t.Fatal(err)
	}
	run := func(name, dir, pkg, line string) {
		binary := filepath.Join(t.TempDir(), name)
		if err := rig.BuildProgram(t.Context(), filepath.Join(root, "tests", dir), binary, pkg); err != nil {
			t.Fatal(err)
		}
		p, err := start(t.Context(), name, binary, "-pd", cluster.PD())
		if err != nil {
			t.Fatal(err)
		}
		defer p.stop()
		var answer map[string]any
		if err := p.command(line, &answer); err != nil {
			t.Fatal(err)
		}
	}
	run("ours", "cluster", "./ours", "load")
	moves := 0
	cluster.Do(func(w *sim.World) { move(w, &moves) })
	run("limit", "peer", "./limit", "run snapshot-get 4 0.5")
	run("limit", "peer", "./limit", "run txn-put-fast 4 0.2")
	cluster.Do(func(*sim.World) {
		if moves < 10 {
			t.Errorf("only %d splits", moves)
		}
	})
}

// move splits a region and moves a leader, every 20 ms until there are 50 regions.
func move(w *sim.World, moves *int) {
	*moves++
	key := mvcc.AppendEncoded(nil, measure.Key(*moves*7919%measure.Keys))
	w.Split(key)
	regions := w.Regions()
	at := regions[*moves%len(regions)]
	w.Transfer(at.ID, ports.StoreID(1+*moves%3))
	if *moves < 50 {
		w.After(w.Now().Add(20*time.Millisecond), func() { move(w, moves) })
	}
}
