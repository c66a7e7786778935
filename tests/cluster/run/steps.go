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

// step is one test. It starts its own cluster with [test.start]. It adds the client's incorrect results to
// sum.violations, and returns an error if it cannot continue.
type step struct {
	name string
	lane lane
	// needsTiKV is true if the step needs real TiKV stores.
	needsTiKV bool
	run       func(ctx context.Context, t *test, sum *result) error
}

// lane determines when a step runs. The steps of one lane run in order.
type lane int

const (
	// background runs during all other lanes. It is for steps that wait most of the time.
	background lane = iota
	// backgroundOrLast is a second background lane. On a real TiKV, whose stores need the cores, it instead runs after the
	// lane last.
	backgroundOrLast
	// first runs before the elections lane.
	first
	// elections and duringElections run concurrently, because stores need time to replicate and to elect leaders.
	elections
	duringElections
	// waiting runs during the elections lane too. It is for steps that wait on tikvx serve. On real TiKV, whose stores
	// need more of a small machine, they join the last lane.
	waiting
	// last runs after the elections lane. It is for steps that measure latency or throughput, or need all cores.
	last
	// named is for long steps, which run only if ONLY names them, at the end of the last lane. Without a real TiKV they
	// use tikvx serve, so they need none of the rig's servers.
	named
)

var steps = []step{
	{name: "garbage", lane: background, run: collectGarbage},
	{name: "backup", lane: backgroundOrLast, run: backUpBank},
	{name: "transactions", lane: first, run: onOneStore},
	{name: "mixed", lane: first, run: besideClientGo},
	{name: "replicas", lane: first, needsTiKV: true, run: onReplicas},
	{name: "coprocessor", lane: first, needsTiKV: true, run: onCoprocessor},
	{name: "raft", lane: elections, run: onRaft},
	{name: "served", lane: duringElections, run: onServed},
	{name: "firewall", lane: duringElections, run: behindFirewall},
	{name: "pushdown", lane: duringElections, run: runPushdown},
	{name: "raw", lane: duringElections, needsTiKV: true, run: onRawKeys},
	{name: "keyspaces", lane: duringElections, needsTiKV: true, run: onKeyspaces},
	{name: "serializable", lane: last, run: keepRangeRule},
	{name: "outage", lane: last, needsTiKV: true, run: onOutages},
	{name: "frozen", lane: last, run: onFrozen},
	{name: "dump", lane: last, run: dumpAndLoad},
	{name: "watch", lane: last, run: watchBank},
	{name: "backupcost", lane: last, needsTiKV: true, run: measureBackupCost},
	{name: "lease", lane: waiting, run: failOverLease},
	{name: "quota", lane: last, needsTiKV: true, run: shareQuotas},
	{name: "ranges", lane: last, needsTiKV: true, run: passExtremeRanges},
	{name: "together", lane: named, run: runTogether},
	{name: "manual", lane: named, needsTiKV: true, run: runManual},
	{name: "offsite", lane: named, run: copyOffsite},
}

func stepNames() string {
	var names []string
	for _, s := range steps {
		names = append(names, s.name)
	}
	return strings.Join(names, ", ")
}

// test holds the state that all steps of a run share.
type test struct {
	quick bool
	// length, if not 0, replaces the default length of the steps "together" and "manual".
	length time.Duration
	// only lists the steps to run. If it is empty, all steps run.
	only    []string
	servers rig.Servers
	// command is the path of the command tikvx.
	command string
	dir     string

	mu       sync.Mutex
	clusters []*rig.Cluster
}

// start starts a cluster, which the step must close. Its data and logs go to the subdirectory name. The logs of real
// TiKV stores are searched for panics when the run ends.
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

// run runs the steps listed in only, or all steps if only is empty.
func (t *test) run(ctx context.Context, only string, keep bool) (sum result, err error) {
	if err := t.prepare(ctx, only); err != nil {
		return sum, err
	}
	if t.dir, err = os.MkdirTemp("", "tikvx-cluster-"); err != nil {
		return sum, err
	}
	err = errors.Join(t.runLanes(ctx, &sum), t.searchLogs(&sum))
	if keep || t.servers.Real() && ctx.Err() == nil && (err != nil || len(sum.violations) > 0) {
		logf("data and logs are kept in %s", t.dir)
		return sum, err
	}
	return sum, errors.Join(err, os.RemoveAll(t.dir))
}

// prepare validates the selected steps and servers, and builds the programs.
func (t *test) prepare(ctx context.Context, only string) error {
	t.only = strings.FieldsFunc(only, func(r rune) bool { return r == ',' || r == ' ' })
	needsRig := len(t.only) == 0
	for _, name := range t.only {
		i := slices.IndexFunc(steps, func(s step) bool { return s.name == name })
		if i < 0 {
			return fmt.Errorf("there is no step %q, only %s", name, stepNames())
		}
		if steps[i].needsTiKV && os.Getenv("TIKV_SERVER") == "" {
			return fmt.Errorf("the step %s needs a real TiKV: set TIKV_SERVER and PD_SERVER", name)
		}
		needsRig = needsRig || steps[i].lane != named
	}
	root, err := rig.Root()
	if err != nil {
		return err
	}
	logf("building programs")
	t.servers = rig.Servers{StoreName: "tikvx serve", PDName: "its simulated PD"}
	if needsRig || os.Getenv("TIKV_SERVER") != "" {
		if t.servers, err = rig.FromEnvironment(ctx, root); err != nil {
			return err
		}
	}
	if len(t.only) != 1 { // steps run concurrently, and a compiler would disturb their timing
		if err := t.servers.BuildRaft(ctx); err != nil {
			return err
		}
	}
	logf("on %v", t.servers)
	if !t.servers.Real() {
		logf("set TIKV_SERVER and PD_SERVER to run on a real TiKV")
	}
	t.command, err = buildCommand(ctx, root)
	return err
}

// runLanes runs all lanes. A failed step outside the background lanes ends the run.
func (t *test) runLanes(ctx context.Context, sum *result) (err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	start := func(l lane) (wait func() error) {
		return sum.runConcurrently(func(own *result) error { return t.runLane(ctx, own, l) })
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
	if !t.servers.Real() {
		defer join(start(backgroundOrLast))
	}
	if err = t.runLane(ctx, sum, first); err != nil {
		return err
	}
	others, waiters := start(duringElections), start(waiting)
	err = t.runLane(ctx, sum, elections)
	join(others)
	join(waiters)
	if err != nil {
		return err
	}
	if err = t.runLane(ctx, sum, last); err != nil || !t.servers.Real() {
		return err
	}
	return t.runLane(ctx, sum, backgroundOrLast)
}

func (t *test) runLane(ctx context.Context, sum *result, l lane) error {
	for _, s := range steps {
		if s.lane == waiting && t.servers.Real() || s.lane == named && len(t.only) > 0 {
			s.lane = last
		}
		if s.lane != l || len(t.only) > 0 && !slices.Contains(t.only, s.name) {
			continue
		}
		if s.needsTiKV && !t.servers.Real() {
			logf("step %s: left out, it needs a real TiKV", s.name)
			continue
		}
		began := time.Now()
		if err := s.run(ctx, t, sum); err != nil {
			return fmt.Errorf("%s: %w", s.name, err)
		}
		logf("step %s: ended after %v", s.name, time.Since(began).Round(time.Second))
	}
	return nil
}

// searchLogs records a violation for each real TiKV store that panicked.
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
		sum.violations = append(sum.violations, found...)
	}
	logf("logs: stores=%d panics=%d", stores, panics)
	return nil
}
