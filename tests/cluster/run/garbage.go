package main

import (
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

// pastAge is how old the served cluster is, more than is kept.
const pastAge = 10 * time.Minute

// collectGarbage collects garbage on the servers of the run, and concurrently on a served simulator, whose PD has GC
// states whatever those servers are.
func collectGarbage(ctx context.Context, t *test, sum *result) error {
	served := sum.beside(func(*result) error { return collectServed(ctx, t) })
	began := time.Now()
	err := collectOnServers(ctx, t)
	sum.collected = time.Since(began)
	return errors.Join(err, served())
}

func collectServed(ctx context.Context, t *test) error {
	world, past, err := newPast(pastAge)
	if err != nil {
		return err
	}
	cluster, err := serve.Start(world, serve.Config{})
	if err != nil {
		return err
	}
	defer cluster.Close()
	c := &collection{name: "the simulator", past: past, pd: cluster.PD(), keep: "5m", every: "2m", drops: true}
	c.compact = func() { cluster.Do((*sim.World).Compact) }
	return c.run(ctx, t)
}

// collectOnServers takes five minutes for a round, since the versions are new. Without its compaction filter, TiKV
// drops them as soon as it sees the safe point.
func collectOnServers(ctx context.Context, t *test) error {
	cluster, err := t.start(ctx, "garbage", rig.Config{
		Stores: 1, TiKV: rig.Settings{"gc.enable-compaction-filter": false},
	})
	if err != nil {
		return err
	}
	defer cluster.Close()
	past, err := writePast(ctx, cluster.Endpoint)
	if err != nil {
		return err
	}
	// The first round must not end before the snapshot that is held, which has to be older than what is kept.
	if err := pause(ctx, time.Until(past.second.Time().Add(2*time.Second))); err != nil {
		return err
	}
	c := &collection{name: t.servers.PDName, past: past, pd: cluster.Endpoint, keep: "1s", every: "2s"}
	c.drops, c.compact = cluster.Real, func() {}
	return c.run(ctx, t)
}

// run lets two processes collect garbage, of which one is killed when it has moved the txn safe point, while a snapshot
// that is older than what is kept is held and read. The other process must do all that is left. In the long form the
// snapshot is then released, and must go, too.
func (c *collection) run(ctx context.Context, t *test) error {
	client, err := tikvx.Open(ctx, []string{c.pd})
	if err != nil {
		return err
	}
	defer client.Close(ctx) //nolint:errcheck // the run is over
	past := c.past
	c.client, c.command = client, t.command
	snapshot := client.SnapshotAt(past.second)
	hold, err := snapshot.Hold(ctx)
	if err != nil {
		return err
	}
	began := time.Now()
	survivor, err := c.rivals(ctx)
	if err != nil {
		return err
	}
	defer survivor.Kill()
	reading, stop := context.WithCancel(ctx)
	reads := make(chan error, 1)
	go func() { reads <- readHeld(reading, snapshot, past.key) }()
	err = c.round(ctx, survivor, past.second, 2)
	stop()
	if err = errors.Join(err, <-reads); err != nil {
		return err
	}
	say("  garbage on %s: collected by the rival of a killed process after %v, up to a snapshot that is held", c.name,
		time.Since(began).Round(time.Second))
	if t.quick {
		return nil
	}
	if err := hold.Release(ctx); err != nil {
		return err
	}
	if err := c.round(ctx, survivor, 0, 1); err != nil {
		return err
	}
	if err := tooOld(snapshot.Get(ctx, past.key)); err != nil {
		return err
	}
	say("  garbage on %s: the snapshot was collected when it was released", c.name)
	return nil
}

// collection is a cluster in which garbage is collected.
type collection struct {
	name string
	past *past
	// pd, keep and every are flags of the collectors.
	pd, keep, every string
	// drops: the stores drop old versions, some time after compact.
	drops   bool
	compact func()

	client  *tikvx.Client
	command string
}

// collector starts a process that collects garbage, and waits until it has begun.
func (c *collection) collector(ctx context.Context) (*rig.Program, error) {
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

// rivals starts two collectors, kills the one that has moved the txn safe point, and returns the other.
func (c *collection) rivals(ctx context.Context) (*rig.Program, error) {
	victim, err := c.collector(ctx)
	if err != nil {
		return nil, err
	}
	defer victim.Kill()
	for {
		state, err := c.client.Admin().GCState(ctx)
		switch {
		case err != nil:
			return nil, err
		case state.SafePoint != 0:
			return nil, errors.New("garbage was collected without a pause for old transactions")
		case state.TxnSafePoint >= c.past.second:
			return c.collector(ctx)
		}
		if err := pause(ctx, 50*time.Millisecond); err != nil {
			return nil, err
		}
	}
}

// round waits until a collector has ended a round. Garbage must be collected up to a snapshot that holds it back, if
// there is one, and as many versions of the key be left as are said here.
func (c *collection) round(ctx context.Context, collector *rig.Program, held tikvx.Timestamp, versions int) error {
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
	if held == 0 && report.SafePoint == c.past.second { // the round has begun before the release
		return c.round(ctx, collector, held, versions)
	}
	state, err := c.client.Admin().GCState(ctx)
	if err != nil {
		return err
	}
	if state.SafePoint != report.SafePoint || held != 0 && held != report.SafePoint || report.SafePoint < c.past.second {
		return fmt.Errorf("garbage is collected until %d and not %d, %s", state.SafePoint, held, line)
	}
	if held != 0 && (len(state.Barriers) != 1 || !strings.Contains(report.BlockedBy, state.Barriers[0].Name)) {
		return fmt.Errorf("the barriers %v do not hold garbage back, %s", state.Barriers, line)
	}
	if held == 0 && report.BlockedBy != "" {
		return fmt.Errorf("a snapshot that was released holds garbage back, %s", line)
	}
	return c.left(ctx, versions)
}

// dropTime is how long a store may take to drop old versions. TiKV looks at the safe point every ten seconds.
const dropTime = 2 * time.Minute

// left lets the stores drop what they may, and looks at what is there.
func (c *collection) left(ctx context.Context, versions int) error {
	c.compact()
	for lock, err := range c.client.Admin().Locks(ctx, tikvx.KeyRange{}, tikvx.MaxTimestamp) {
		return errors.Join(err, fmt.Errorf("the lock of a dead client on %q is left", lock.Key))
	}
	for end := time.Now().Add(dropTime); c.drops; {
		list, err := c.client.Admin().Versions(ctx, c.past.key)
		if err != nil {
			return err
		}
		if len(list) == versions {
			say("  garbage on %s: %d of 3 versions are left", c.name, versions)
			break
		}
		if len(list) < versions || time.Now().After(end) {
			return fmt.Errorf("%d versions of a key are left instead of %d", len(list), versions)
		}
		if err := pause(ctx, time.Second); err != nil {
			return err
		}
	}
	return tooOld(c.client.SnapshotAt(c.past.first).Get(ctx, c.past.key))
}

// tooOld expects that a snapshot was not read because its versions may be gone.
func tooOld(value []byte, err error) error {
	if errors.Is(err, tikvx.ErrTooOld) {
		return nil
	}
	return fmt.Errorf("a snapshot whose versions may be gone gives %q, %v", value, err) //nolint:errorlint // it may be nil
}

// readHeld reads a snapshot until ctx ends.
func readHeld(ctx context.Context, snapshot *tikvx.Snapshot, key []byte) error {
	for ctx.Err() == nil {
		if _, err := snapshot.Get(context.WithoutCancel(ctx), key); err != nil {
			return fmt.Errorf("a snapshot that is held: %w", err)
		}
		if pause(ctx, 100*time.Millisecond) != nil {
			break
		}
	}
	return nil
}
