package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"time"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/tests/cluster/rig"
)

const (
	// commitsPerPhase is the number of commits that the step awaits before, between and after its faults.
	commitsPerPhase = 50
	// splitsPerKill is the number of splits of the seats' range before each kill.
	splitsPerKill = 4
)

// keepRangeRule checks that serializable transactions never book more than seatLimit seats, while client-go also counts
// the seats, and that the same transactions exceed the limit with snapshot isolation. On a real TiKV the seats' range
// also splits, and stores are killed. Otherwise the step runs on a single unistore, which does not split regions on
// request. The step begins with runCrowd.
func keepRangeRule(ctx context.Context, t *test, sum *result) error {
	logf("a limit on the keys of a range")
	config := rig.Config{Stores: 1}
	if t.servers.Real() {
		config = timedElections(rig.FastTick)
	}
	cluster, err := t.start(ctx, "serializable", config)
	if err != nil {
		return err
	}
	defer cluster.Close()
	client, err := tikvx.Open(ctx, []string{cluster.Endpoint})
	if err != nil {
		return err
	}
	defer client.Close(ctx) //nolint:errcheck // the run is over
	if err := runCrowd(ctx, client, cluster.Real); err != nil {
		return err
	}
	stopReaders, err := startPeerReaders(ctx, cluster.Endpoint)
	if err != nil {
		return err
	}
	kept := startBooking(ctx, client, tikvx.Serializable())
	err = kept.awaitCommits(ctx, commitsPerPhase)
	for i := 0; err == nil && cluster.Real && i < len(cluster.Stores) && (i == 0 || !t.quick); i++ {
		err = splitAndKill(ctx, cluster, cluster.Stores[i], kept)
	}
	kept.stop()
	scans, most, readErr := stopReaders()
	if err := errors.Join(err, readErr, kept.checkReads(ctx)); err != nil {
		return err
	}
	logf("  serializable: %d commits in %d attempts, %d interrupted, at most %d of %d seats; client-go: %d scans, "+
		"at most %d", len(kept.commits), kept.attempts, kept.interrupted, kept.most, seatLimit, scans, most)
	sum.violations = append(sum.violations, kept.violations...)
	if most = max(most, kept.most); most > seatLimit {
		sum.violations = append(sum.violations, fmt.Sprintf("serializable: %d of %d seats are booked", most, seatLimit))
	}
	if scans == 0 {
		return errors.New("client-go has completed no scan")
	}
	return breakRangeRule(ctx, client)
}

// breakRangeRule books seats with snapshot isolation until too many are booked.
func breakRangeRule(ctx context.Context, client *tikvx.Client) error {
	b := startBooking(ctx, client)
	err := b.await(ctx, "snapshot isolation overbooks", func() bool { return b.most > seatLimit })
	b.stop()
	logf("  snapshot isolation: %d of %d seats after %d commits", b.most, seatLimit, len(b.commits))
	return err
}

// splitAndKill splits the seats' range, kills a store that leads all regions, and restarts it. Transactions must commit
// after each split, and while the store is down.
func splitAndKill(ctx context.Context, cluster *rig.Cluster, victim *rig.Process, b *booking) error {
	logf("  the range splits; %s leads all regions and is killed", victim.Name)
	for range splitsPerKill {
		if _, err := b.client.Admin().SplitRegions(ctx, [][]byte{seatKey(rand.Uint64())}); err != nil {
			return err
		}
		if err := b.awaitCommits(ctx, commitsPerPhase/splitsPerKill); err != nil {
			return fmt.Errorf("after a split: %w", err)
		}
	}
	if err := cluster.LeadEverything(ctx, victim); err != nil {
		return err
	}
	victim.Kill()
	if err := b.awaitCommits(ctx, commitsPerPhase); err != nil {
		return fmt.Errorf("after a kill: %w", err)
	}
	if err := victim.Restart(); err != nil {
		return err
	}
	return cluster.AwaitReplicas(ctx)
}

// startPeerReaders starts client-go's readers of the seats. stop returns the number of their scans, and the most seats
// that one has found.
func startPeerReaders(ctx context.Context, pd string) (stop func() (scans, most int, _ error), _ error) {
	binary, err := buildPeer(ctx, "count")
	if err != nil {
		return nil, err
	}
	cmd := exec.CommandContext(ctx, binary, "-pd", pd, "-start", seatsStart, "-end", seatsEnd)
	cmd.Stderr, cmd.WaitDelay = os.Stderr, time.Second
	input, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	pipe, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	output := bufio.NewReader(pipe)
	if _, err := output.ReadString('\n'); err != nil {
		return nil, fmt.Errorf("client-go has not connected: %w", errors.Join(err, cmd.Wait()))
	}
	return func() (scans, most int, _ error) {
		closeErr := input.Close()
		_, err := fmt.Fscan(output, &scans, &most)
		return scans, most, errors.Join(closeErr, err, cmd.Wait())
	}, nil
}
