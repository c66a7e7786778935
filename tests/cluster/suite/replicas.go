package suite

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/tikvx/tikvx"
)

var replicaChecks = []check{
	{"reads of every replica policy see the last commit", replicaReads},
	{"stale reads see their snapshot, before and after the replicas have reached it", staleReads},
}

// RunReplicas runs the checks of replica reads and stale reads, on a cluster with several stores.
func RunReplicas(ctx context.Context, pd string, progress func(name string)) error {
	return run(ctx, pd, Kind{Name: "replicas"}, replicaChecks, progress)
}

func replicaReads(ctx context.Context, db *tikvx.Client, prefix string) error {
	policies := []tikvx.ReplicaPolicy{tikvx.Follower, tikvx.Mixed, tikvx.PreferLeader, tikvx.Learner, tikvx.Closest}
	keys := spreadKeys(prefix)
	for round := range 4 * len(policies) {
		value, policy := strconv.Itoa(round), policies[round%len(policies)]
		if _, err := putAll(ctx, db, keys, value); err != nil {
			return err
		}
		snap, err := db.Snapshot(ctx, tikvx.ReplicaRead(policy))
		if err != nil {
			return err
		}
		if err := expectAll(ctx, snap, keys, value); err != nil {
			return fmt.Errorf("%v: %w", policy, err)
		}
	}
	return nil
}

func staleReads(ctx context.Context, db *tikvx.Client, prefix string) error {
	keys := spreadKeys(prefix)
	old, err := putAll(ctx, db, keys, "old")
	if err != nil {
		return err
	}
	latest, err := putAll(ctx, db, keys, "new")
	if err != nil {
		return err
	}
	for stale := tikvx.Timestamp(0); ; {
		for ts, value := range map[tikvx.Timestamp]string{old: "old", max(latest, stale): "new"} {
			if err := expectAll(ctx, db.SnapshotAt(ts, tikvx.StaleRead()), keys, value); err != nil {
				return err
			}
		}
		if stale >= latest {
			return nil
		}
		if err := sleep(ctx, 500*time.Millisecond); err != nil {
			return fmt.Errorf("the stale timestamp stays at %d, before the commit at %d: %w", stale, latest, err)
		}
		if stale, err = db.StaleTimestamp(ctx); err != nil {
			return err
		}
	}
}

// putAll writes value to all keys in one transaction and returns its commit_ts.
func putAll(ctx context.Context, db *tikvx.Client, keys [][]byte, value string) (tikvx.Timestamp, error) {
	var commit tikvx.Commit
	err := db.Update(ctx, func(_ context.Context, tx *tikvx.Txn) error {
		for _, key := range keys {
			if err := tx.Put(key, []byte(value)); err != nil {
				return err
			}
		}
		return nil
	}, tikvx.ReportCommit(&commit))
	return commit.TS, err
}

// expectAll checks that Get, BatchGet and Scan return the value want for the keys.
func expectAll(ctx context.Context, snap *tikvx.Snapshot, keys [][]byte, want string) error {
	if err := expectValue(ctx, snap, string(keys[0]), want); err != nil {
		return err
	}
	pairs, err := snap.BatchGet(ctx, keys)
	if err != nil {
		return err
	}
	for kv, err := range snap.Scan(ctx, tikvx.Prefix(keys[len(keys)-1])) {
		if err != nil {
			return err
		}
		pairs = append(pairs, tikvx.KV{Key: slices.Clone(kv.Key), Value: slices.Clone(kv.Value)})
	}
	differs := func(kv tikvx.KV) bool { return string(kv.Value) != want }
	if len(pairs) != len(keys)+1 || slices.ContainsFunc(pairs, differs) {
		return fmt.Errorf("read %q instead of %d times %q", pairs, len(keys)+1, want)
	}
	return nil
}
