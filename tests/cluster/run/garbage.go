package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/serve"
	"github.com/tikvx/tikvx/tests/cluster/rig"
)

// simulatedAge is the age of the simulated cluster's data. It exceeds the GC life time.
const simulatedAge = 10 * time.Minute

// collectGarbage runs GC on the servers under test and, concurrently, on a served simulator. The simulator's PD always
// supports the GC state API. The PD under test may lack that API.
func collectGarbage(ctx context.Context, t *test, sum *result) error {
	served := sum.runConcurrently(func(*result) error { return collectServed(ctx, t) })
	began := time.Now()
	err := collectOnServers(ctx, t)
	sum.gcTime = time.Since(began)
	return errors.Join(err, served())
}

func collectServed(ctx context.Context, t *test) error {
	world, past, err := simulateHistory(simulatedAge)
	if err != nil {
		return err
	}
	cluster, err := serve.Start(world, serve.Config{})
	if err != nil {
		return err
	}
	defer cluster.Close()
	c := &gcTest{name: "the simulator", history: past, pd: cluster.PD(), keep: "5m", every: "2m", dropsVersions: true}
	c.compact = func() { cluster.Do((*sim.World).Compact) }
	return c.run(ctx, t)
}

// collectOnServers runs GC on the servers under test. A round takes five minutes because the versions are new. The
// compaction filter is disabled so that TiKV drops old versions as soon as it sees the GC safe point.
func collectOnServers(ctx context.Context, t *test) error {
	cluster, err := t.start(ctx, "garbage", rig.Config{
		Stores: 1, TiKV: rig.Settings{"gc.enable-compaction-filter": false},
	})
	if err != nil {
		return err
	}
	defer cluster.Close()
	past, err := writeHistory(ctx, cluster.Endpoint)
	if err != nil {
		return err
	}
	// The held snapshot must be older than the GC life time, or the first round's safe point would not reach the
	// snapshot's timestamp.
	if err := sleep(ctx, time.Until(past.second.Time().Add(2*time.Second))); err != nil {
		return err
	}
	c := &gcTest{name: t.servers.PDName, history: past, pd: cluster.Endpoint, keep: "1s", every: "2s"}
	c.dropsVersions, c.compact = cluster.Real, func() {}
	return c.run(ctx, t)
}

// run starts two GC processes and kills the first after it has advanced the txn safe point. The second must finish the
// round. Meanwhile a snapshot older than the GC life time is read while a GC barrier protects it. Without -quick, the
// barrier is then released and the snapshot's versions must be collected too.
func (c *gcTest) run(ctx context.Context, t *test) error {
	client, err := tikvx.Open(ctx, []string{c.pd})
	if err != nil {
		return err
	}
	defer client.Close(ctx) //nolint:errcheck // the run is over
	past := c.history
	c.client, c.command = client, t.command
	snapshot := client.SnapshotAt(past.second)
	hold, err := snapshot.Hold(ctx)
	if err != nil {
		return err
	}
	began := time.Now()
	survivor, err := c.failOver(ctx)
	if err != nil {
		return err
	}
	defer survivor.Kill()
	reading, stop := context.WithCancel(ctx)
	reads := make(chan error, 1)
	go func() { reads <- readHeld(reading, snapshot, past.key) }()
	err = c.awaitRound(ctx, survivor, past.second, 2)
	stop()
	if err = errors.Join(err, <-reads); err != nil {
		return err
	}
	logf("  garbage on %s: collected by the second GC process after %v, up to the held snapshot", c.name,
		time.Since(began).Round(time.Second))
	if t.quick {
		return nil
	}
	if err := hold.Release(ctx); err != nil {
		return err
	}
	if err := c.awaitRound(ctx, survivor, 0, 1); err != nil {
		return err
	}
	if err := expectTooOld(snapshot.Get(ctx, past.key)); err != nil {
		return err
	}
	logf("  garbage on %s: the snapshot was collected when it was released", c.name)
	return nil
}

// gcTest is the GC test on one cluster.
type gcTest struct {
	name    string
	history *history
	// pd, keep and every are the flags of the tikvx gc processes.
	pd, keep, every string
	// dropsVersions is true if the stores physically drop old versions some time after compact is called.
	dropsVersions bool
	compact       func()

	client  *tikvx.Client
	command string
}

// startCollector starts a tikvx gc process and waits until it reports that it is running.
func (c *gcTest) startCollector(ctx context.Context) (*rig.Program, error) {
	p, err := rig.StartProgram(ctx, c.command, "gc", "--pd", c.pd, "--keep", c.keep, "--every", c.every, "--json")
	if err != nil {
		return nil, err
	}
	line, err := p.Line()
	if err == nil && !strings.Contains(line, "collecting garbage") {
		err = fmt.Errorf("tikvx gc: %s", line)
	}
	if err != nil {
		p.Kill()
		return nil, err
	}
	return p, nil
}

// failOver starts a GC process and waits until it has advanced the txn safe point. It then starts a second process,
// kills the first and returns the second.
func (c *gcTest) failOver(ctx context.Context) (*rig.Program, error) {
	victim, err := c.startCollector(ctx)
	if err != nil {
		return nil, err
	}
	defer victim.Kill()
	// The process prints nothing more before the end of its round, unless it fails or exits.
	failed := make(chan error, 1)
	go func() {
		line, err := victim.Line()
		failed <- cmp.Or(err, fmt.Errorf("tikvx gc: %s", line))
	}()
	for {
		state, err := c.client.Admin().GCState(ctx)
		switch {
		case err != nil:
			return nil, err
		case state.SafePoint != 0:
			return nil, errors.New("the GC safe point advanced without a delay for old transactions")
		case state.TxnSafePoint >= c.history.second:
			return c.startCollector(ctx)
		}
		select {
		case err := <-failed:
			return nil, err
		case <-time.After(50 * time.Millisecond): // if ctx ends, the process is killed
		}
	}
}

// awaitRound waits until collector has finished a GC round. If held is not zero, the GC safe point must equal held. The
// test key must have the given number of versions left.
func (c *gcTest) awaitRound(ctx context.Context, collector *rig.Program, held tikvx.Timestamp, versions int) error {
	line, err := collector.Line()
	if err != nil {
		return err
	}
	var report struct {
		SafePoint tikvx.Timestamp `json:"safe_point,string"`
		BlockedBy string          `json:"blocked_by"`
		Locks     int             `json:"locks"`
	}
	if err := json.Unmarshal([]byte(line), &report); err != nil {
		return fmt.Errorf("tikvx gc: %s", line)
	}
	if held == 0 && report.SafePoint == c.history.second { // the round began before the release
		return c.awaitRound(ctx, collector, held, versions)
	}
	state, err := c.client.Admin().GCState(ctx)
	if err != nil {
		return err
	}
	if state.SafePoint != report.SafePoint || held != 0 && held != report.SafePoint ||
		report.SafePoint < c.history.second {
		return fmt.Errorf("the GC safe point is %d instead of %d, %s", state.SafePoint, held, line)
	}
	if held != 0 && (len(state.Barriers) != 1 || !strings.Contains(report.BlockedBy, state.Barriers[0].Name)) {
		return fmt.Errorf("the GC barriers %v do not block GC, %s", state.Barriers, line)
	}
	if held == 0 && report.BlockedBy != "" {
		return fmt.Errorf("a released snapshot still blocks GC, %s", line)
	}
	return c.checkCollected(ctx, versions)
}

// dropTime is the time in which a store must drop old versions. TiKV polls the GC safe point every ten seconds.
const dropTime = 2 * time.Minute

// checkCollected triggers compaction. It checks that no lock remains, that the test key has the given number of
// versions, and that the first snapshot is too old to read.
func (c *gcTest) checkCollected(ctx context.Context, versions int) error {
	c.compact()
	for lock, err := range c.client.Admin().Locks(ctx, tikvx.KeyRange{}, tikvx.MaxTimestamp) {
		return errors.Join(err, fmt.Errorf("the lock of a dead client on %q is left", lock.Key))
	}
	for end := time.Now().Add(dropTime); c.dropsVersions; {
		list, err := c.client.Admin().Versions(ctx, c.history.key)
		if err != nil {
			return err
		}
		if len(list) == versions {
			logf("  garbage on %s: %d of 3 versions are left", c.name, versions)
			break
		}
		if len(list) < versions || time.Now().After(end) {
			return fmt.Errorf("%d versions of a key are left instead of %d", len(list), versions)
		}
		if err := sleep(ctx, time.Second); err != nil {
			return err
		}
	}
	return expectTooOld(c.client.SnapshotAt(c.history.first).Get(ctx, c.history.key))
}

// expectTooOld returns an error unless the read failed with ErrTooOld.
func expectTooOld(value []byte, err error) error {
	if errors.Is(err, tikvx.ErrTooOld) {
		return nil
	}
	return fmt.Errorf("a snapshot whose versions may be gone gives %q, %v", value, err) //nolint:errorlint // it may be nil
}

// readHeld reads key from snapshot repeatedly until ctx is cancelled.
func readHeld(ctx context.Context, snapshot *tikvx.Snapshot, key []byte) error {
	for ctx.Err() == nil {
		if _, err := snapshot.Get(context.WithoutCancel(ctx), key); err != nil {
			return fmt.Errorf("a snapshot that is held: %w", err)
		}
		if sleep(ctx, 100*time.Millisecond) != nil {
			break
		}
	}
	return nil
}
