package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/tikvx/tikvx/tests/cluster/rig"
	"github.com/tikvx/tikvx/tests/conform"
)

// replay plays the scripts on the real TiKV that TIKV_SERVER and PD_SERVER name, and reports whether it responds as
// they expect. Each folder gets a new cluster.
func replay(ctx context.Context, root string) (bool, error) {
	servers, err := rig.FromEnvironment(ctx, root)
	if err != nil {
		return false, err
	}
	dir := filepath.Join(root, "tests", "conform")
	// The scripts of testdata/store are played too, because some of them are not recorded.
	list := append(conform.RecordedIn(dir), conform.Recorded{Path: filepath.Join(dir, "testdata", "store")})
	var total score
	for _, folder := range list {
		err := withNewTiKV(ctx, servers, futureTimestamps(folder.Raw), func(c *rig.Cluster) error {
			return total.replay(ctx, c, folder)
		})
		if err != nil {
			return false, fmt.Errorf("%s: %w", folder.Path, err)
		}
	}
	total.print("on " + servers.String())
	return total.passed == total.scripts, nil
}

// replay plays those scripts of a folder that state the rules of the cluster's version. Each script's timestamps are a
// day later than the last one's, so that earlier reads do not affect it through max_ts.
func (s *score) replay(ctx context.Context, c *rig.Cluster, folder conform.Recorded) error {
	scripts, err := conform.Scripts(folder.Path)
	if err != nil {
		return err
	}
	if err := c.AwaitKeyspaceSplits(ctx); err != nil {
		return err
	}
	target, end, err := connect(ctx, c.PD.Address, c.Stores[0].Address, folder.Raw)
	if err != nil {
		return err
	}
	defer end()
	if !folder.Raw {
		if err := awaitStore(ctx, target); err != nil {
			return err
		}
	}
	version, err := target.Version()
	if err != nil {
		return err
	}
	now := tomorrow()
	for _, script := range scripts {
		if conform.IsTiKV85(script.Version()) != conform.IsTiKV85(version) {
			continue
		}
		now += 24 * time.Hour
		played := script.Play(target.Moved(now))
		if i := slices.IndexFunc(played.Wrong, func(w string) bool { return strings.Contains(w, conform.NotSent) }); i >= 0 {
			place, _, _ := strings.Cut(played.Wrong[i], ": ")
			fmt.Printf("  not compared, since a command could crash the store: %s\n", place)
			continue
		}
		s.add(played)
	}
	return ctx.Err()
}

// hasRealTiKV reports whether the environment names a TiKV for [replay].
func hasRealTiKV() bool { return os.Getenv("TIKV_SERVER") != "" }
