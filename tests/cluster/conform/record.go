package main

import (
	"context"
	"errors"
	"fmt"
	"path"
	"path/filepath"

	"github.com/tikvx/tikvx/tests/cluster/rig"
	"github.com/tikvx/tikvx/tests/conform"
)

// recordScripts runs scripts of tests/conform/testdata, such as "txn/get", and writes the responses to the files of the
// same names in tests/conform/recorded. Each script gets a new TiKV, so that the reads of one cannot raise max_ts for
// the next. The timestamps are shifted as in [onTiKV].
func recordScripts(ctx context.Context, tikv, pd string, names []string) (bool, error) {
	if tikv == "" || pd == "" {
		return false, errors.New("-record needs -tikv and -pd")
	}
	root, err := rig.Root()
	if err != nil {
		return false, err
	}
	servers, err := rig.Choose(ctx, root, tikv, pd)
	if err != nil {
		return false, err
	}
	for _, name := range names {
		if err := recordScript(ctx, servers, filepath.Join(root, "tests", "conform"), name); err != nil {
			return false, err
		}
		fmt.Printf("conform: recorded %s on %v\n", name, servers)
	}
	return true, nil
}

func recordScript(ctx context.Context, servers rig.Servers, dir, name string) error {
	script, err := conform.Read(filepath.Join(dir, "testdata", name))
	if err != nil {
		return err
	}
	isRaw := path.Dir(name) == raw
	return withNewTiKV(ctx, servers, futureTimestamps(isRaw), func(c *rig.Cluster) error {
		target, end, err := connect(ctx, c.PD.Address, c.Stores[0].Address, isRaw)
		if err != nil {
			return err
		}
		defer end()
		if !isRaw {
			if err := awaitStore(ctx, target); err != nil {
				return err
			}
		}
		return script.RecordFields(target.Moved(tomorrow()), filepath.Join(dir, "recorded", name))
	})
}

// awaitStore calls [awaitFeatures] for a target.
func awaitStore(ctx context.Context, target *conform.Target) error {
	version, err := target.Version()
	if err != nil {
		return err
	}
	moved := target.Moved(tomorrow())
	return awaitFeatures(ctx, &conform.Comparison{
		Simulated: func() (*conform.Target, func(), error) { return conform.SimulatedLike(version, false) },
		Other:     func() (*conform.Target, func(), error) { return moved, func() {}, nil },
	})
}
