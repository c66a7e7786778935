package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/tests/support/workload/measure"
)

// rawProgram returns the operations on raw keys.
func rawProgram(db *tikvx.Client, dials *measure.Dials) measure.Program {
	raw, spread, hot := db.Raw(), measure.SpreadKeys(), measure.HotKey()
	keys, value := measure.LoadedKeys(), measure.Value()
	get := func(from measure.Loaded) measure.Operation {
		return func(ctx context.Context, random *rand.Rand, _ int) error {
			_, err := raw.Get(ctx, from.One(random))
			return err
		}
	}
	put := func(view *tikvx.Raw) measure.Operation {
		return func(ctx context.Context, random *rand.Rand, worker int) error {
			return view.Put(ctx, measure.OwnKey(random, worker), value)
		}
	}
	operations := map[string]measure.Operation{
		"raw-get":           get(keys),
		"raw-get-16":        get(spread),
		"raw-put":           put(raw),
		"raw-put-unordered": put(raw.With(tikvx.Unordered())),
		"raw-put-default":   put(raw),
		"raw-put-16": func(ctx context.Context, random *rand.Rand, _ int) error {
			return raw.Put(ctx, spread.One(random), value)
		},
		"raw-put-hot": func(ctx context.Context, _ *rand.Rand, _ int) error { return raw.Put(ctx, hot, value) },
		"raw-delete": func(ctx context.Context, random *rand.Rand, worker int) error {
			return raw.Delete(ctx, measure.OwnKey(random, worker))
		},
		"raw-batchget-100": func(ctx context.Context, random *rand.Rand, _ int) error {
			_, err := raw.BatchGet(ctx, keys.Batch(random))
			return err
		},
	}
	return measure.Program{
		Dials: dials,
		Load: func(ctx context.Context) error {
			var pairs []tikvx.KV
			for _, key := range slices.Concat(keys, spread) {
				pairs = append(pairs, tikvx.KV{Key: key, Value: value})
			}
			return raw.BatchPut(ctx, pairs)
		},
		Prepare: func(ctx context.Context, name string) (measure.Operation, error) {
			if operations[name] == nil {
				return nil, fmt.Errorf("unknown operation %q", name)
			}
			if strings.HasSuffix(name, measure.SpreadSuffix) {
				_, err := db.Admin().Raw().SplitRegions(ctx, spread.Bounds())
				return operations[name], err
			}
			return operations[name], nil
		},
	}
}
