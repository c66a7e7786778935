package main

import (
	"context"
	"math/rand/v2"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/app/query"
	"github.com/tikvx/tikvx/tests/support/workload/measure"
)

const tableRows = measure.TableRegions * measure.RegionRows

// loadTable writes the table that plans read, and splits it into its regions.
func loadTable(ctx context.Context, db *tikvx.Client) error {
	err := db.Update(ctx, func(_ context.Context, tx *tikvx.Txn) error {
		for id := range tableRows {
			if err := tx.Put(measure.RowKey(id), measure.RowValue()); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	var splits [][]byte
	for id := measure.RegionRows; id < tableRows; id += measure.RegionRows {
		splits = append(splits, measure.RowKey(id))
	}
	_, err = db.Admin().SplitRegions(ctx, splits)
	return err
}

// coprocessOperation returns an operation that runs a plan on the whole table.
func coprocessOperation(db *tikvx.Client, ts tikvx.Timestamp, data []byte) measure.Operation {
	plan := query.Plan{Kind: measure.PlanKind, Data: data}
	table := []tikvx.KeyRange{{Start: measure.RowKey(0), End: measure.RowKey(tableRows)}}
	return func(ctx context.Context, _ *rand.Rand, _ int) error {
		parts := 0
		for part, err := range query.Coprocess(ctx, db.SnapshotAt(ts), plan, table, query.Tasks(measure.Tasks)) {
			if err == nil {
				err = measure.CheckResult(part.Data)
			}
			if err != nil {
				return err
			}
			parts++
		}
		return measure.CheckRegions(parts)
	}
}
