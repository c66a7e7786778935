package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/tikvx/tikvx/tests/cluster/rig"
)

// step is one test with a cluster of its own, which it gets from [test.start]. It adds wrong answers of the client to
// sum.wrong, and returns an error if it cannot go on.
type step struct {
	name string
	lane lane
	// needsTiKV says that the rig's stores do not serve the step.
	needsTiKV bool
	run       func(ctx context.Context, t *test, sum *result) error
}

// lane says when a step runs. The steps of one lane run in order.
type lane int

const (
	// background runs during all other lanes. It is for steps that wait most of the time.
	background lane = iota
	// first runs before elections.
	first
	// elections and besideElections run concurrently: stores need time to replicate and to elect leaders.
	elections
	besideElections
	// last runs after them. It is for steps that measure times or rates, or need the cores.
	last
)

var steps = []step{
	{name: "garbage", lane: background, run: collectGarbage},
	{name: "transactions", lane: first, run: onOneStore},
	{name: "replicas", lane: first, needsTiKV: true, run: onReplicas},
	{name: "raft", lane: elections, run: onRaft},
	{name: "served", lane: besideElections, run: onServed},
	{name: "firewall", lane: besideElections, run: behindFirewall},
	{name: "raw", lane: besideElections, needsTiKV: true, run: onRawKeys},
	{name: "keyspaces", lane: besideElections, needsTiKV: true, run: onKeyspaces},
	{name: "outage", lane: last, needsTiKV: true, run: onOutages},
	{name: "frozen", lane: last, run: onFrozen},
	{name: "quota", lane: last, needsTiKV: true, run: shareQuotas},
}

func stepNames() string {
	var names []string
	for _, s := range steps {
		names = append(names, s.name)
	}
	return strings.Join(names, ", ")
}

// test is what the steps of one run share.
type test struct {
	quick bool
	// only names the steps that run; all do if it is empty.
	only    []string
	servers rig.Servers
	// command is the path of the command tikvx.
	command string
	dir     string

	mu       sync.Mutex
	clusters []*rig.Cluster
}

// start starts a cluster, which the step closes. Its data and logs are in a directory of this name. Its field Real says
// whether the stores are real TiKV; their logs are searched for panics when the run ends.
func (t *test) start(ctx context.Context, name string, config rig.Config) (*rig.Cluster, error) {
	cluster, err := rig.Start(ctx, t.servers, filepath.Join(t.dir, name), config)
	if err != nil {
		return nil, err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.clusters = append(t.clusters, cluster)
	return cluster, nil
}

// run runs the steps that only names, or all.
func (t *test) run(ctx context.Context, only string, keep bool) (sum result, err error) {
	if err := t.prepare(ctx, only); err != nil {
		return sum, err
	}
	if t.dir, err = os.MkdirTemp("", "tikvx-cluster-"); err != nil {
		return sum, err
	}
	err = errors.Join(t.runLanes(ctx, &sum), t.searchLogs(&sum))
	if keep || t.servers.Real() && ctx.Err() == nil && (err != nil || len(sum.wrong) > 0) {
		say("data and logs are kept in %s", t.dir)
		return sum, err
	}
	return sum, errors.Join(err, os.RemoveAll(t.dir))
}

// prepare checks the choice of steps and servers, and builds the programs.
func (t *test) prepare(ctx context.Context, only string) error {
	t.only = strings.FieldsFunc(only, func(r rune) bool { return r == ',' || r == ' ' })
	for _, name := range t.only {
		i := slices.IndexFunc(steps, func(s step) bool { return s.name == name })
		if i < 0 {
			return fmt.Errorf("there is no step %q, only %s", name, stepNames())
		}
		if steps[i].needsTiKV && os.Getenv("TIKV_SERVER") == "" {
			return fmt.Errorf("the step %s needs a real TiKV: set TIKV_SERVER and PD_SERVER", name)
		}
	}
	root, err := rig.Root()
	if err != nil {
		return err
	}
	say("building programs")
	if t.servers, err = rig.FromEnvironment(ctx, root); err != nil {
		return err
	}
	say("on %v", t.servers)
	if !t.servers.Real() {
		say("set TIKV_SERVER and PD_SERVER to run on a real TiKV")
	}
	t.command, err = buildCommand(ctx, root)
	return err
}

// runLanes runs all lanes. The failure of a step in the foreground ends the run.
func (t *test) runLanes(ctx context.Context, sum *result) (err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	start := func(l lane) (wait func() error) {
		return sum.beside(func(own *result) error { return t.runLane(ctx, own, l) })
	}
	join := func(wait func() error) {
		if err != nil {
			cancel()
		}
		if failure := wait(); err == nil {
			err = failure
		}
	}
	defer join(start(background))
	if err = t.runLane(ctx, sum, first); err != nil {
		return err
	}
	others := start(besideElections)
	err = t.runLane(ctx, sum, elections)
	if join(others); err != nil {
		return err
	}
	return t.runLane(ctx, sum, last)
}

func (t *test) runLane(ctx context.Context, sum *result, l lane) error {
	for _, s := range steps {
		if s.lane != l || len(t.only) > 0 && !slices.Contains(t.only, s.name) {
			continue
		}
		if s.needsTiKV && !t.servers.Real() {
			say("step %s: left out, it needs a real TiKV", s.name)
			continue
		}
		began := time.Now()
		if err := s.run(ctx, t, sum); err != nil {
			return fmt.Errorf("%s: %w", s.name, err)
		}
		say("step %s: ended after %v", s.name, time.Since(began).Round(time.Second))
	}
	return nil
}

// searchLogs counts each real store that has panicked as wrong.
func (t *test) searchLogs(sum *result) error {
	if !t.servers.Real() {
		return nil
	}
	stores, panics := 0, 0
	for _, cluster := range t.clusters {
		found, err := cluster.Panics()
		if err != nil {
			return err
		}
		stores, panics = stores+len(cluster.Stores), panics+len(found)
		sum.wrong = append(sum.wrong, found...)
	}
	say("logs: stores=%d panics=%d", stores, panics)
	return nil
}
