package main

import (
	"context"
	"fmt"
	"math/rand/v2"

	"github.com/tikv/client-go/v2/rawkv"

	"github.com/tikvx/tikvx/tests/support/workload/measure"
)

// rawProgram returns the operations on raw keys.
func rawProgram(raw *rawkv.Client, dials *measure.Dials) measure.Program {
	keys, value := measure.LoadedKeys(), measure.Value()
	spread, hot := measure.SpreadKeys(), measure.HotKey()
	get := func(from measure.Loaded) measure.Operation {
		return func(ctx context.Context, random *rand.Rand, _ int) error {
			_, err := raw.Get(ctx, from.One(random))
			return err
		}
	}
	put := func(ctx context.Context, random *rand.Rand, worker int) error {
		return raw.Put(ctx, measure.OwnKey(random, worker), value)
	}
	operations := map[string]measure.Operation{
		"raw-get":           get(keys),
		"raw-get-16":        get(spread),
		"raw-put":           put,
		"raw-put-unordered": put,
		"raw-put-default":   put,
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
		Prepare: func(_ context.Context, name string) (measure.Operation, error) {
			if operations[name] == nil {
				return nil, fmt.Errorf("unknown operation %q", name)
			}
			raw.SetAtomicForCAS(name == "raw-put") // the mode of tikvx's default view
			return operations[name], nil
		},
	}
}
