package main

import (
	"context"
	"errors"

	"github.com/spf13/cobra"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/dump"
)

const errMixesKinds = usageError("nothing was changed: the cluster has transactional keys, which a raw write can " +
	"corrupt; use another cluster, name a keyspace with --keyspace, or add --mix-kinds to write anyway")

// addMixKinds adds --mix-kinds to a command that can write raw keys.
func (t *target) addMixKinds(cmd *cobra.Command) {
	cmd.Flags().BoolVar(&t.mixKinds, "mix-kinds", false,
		"write raw keys although the cluster has transactional keys; outside a\n"+
			"keyspace this can corrupt both")
}

// rejectMixedKinds fails for a job that would write raw keys among transactional keys. The regions that the job writes
// must respond. The cluster's first regions count only if they do, because the job does not need them.
func (t *target) rejectMixedKinds(ctx context.Context, db *tikvx.Client, j *job) error {
	if !j.raw || !j.write || t.keyspace != "" || t.mixKinds {
		return nil
	}
	switch found, err := regionsHaveTxnKeys(ctx, db, j.rawKeys); {
	case err != nil:
		t.note("nothing was changed: the read that checks for transactional keys has failed")
		return err
	case found || dump.HasKeys(ctx, db, false):
		return errMixesKinds
	}
	return nil
}

// regionsHaveTxnKeys reports whether any region that overlaps a range of raw keys has a transaction's commit record.
// Only stores with API version 1 allow a raw scan of those records (TiKV: src/storage/mod.rs: rawkv_cf), and only they
// mix the two kinds of keys.
func regionsHaveTxnKeys(ctx context.Context, db *tikvx.Client, r tikvx.KeyRange) (bool, error) {
	records := app.AccessOf(db.SnapshotAt(0)).RawProbe(tikvx.ColumnFamily("write"))
	for region, err := range db.Admin().Raw().Regions(ctx, r) {
		if err != nil {
			return false, err
		}
		keys := tikvx.Range(region.Range.Start, region.Range.End)
		for _, err := range records.Scan(ctx, keys, tikvx.Limit(1), tikvx.KeysOnly()) {
			if errors.Is(err, tikvx.ErrRejected) || errors.Is(err, tikvx.ErrUnsupported) {
				return false, nil
			}
			return err == nil, err
		}
	}
	return false, nil
}
