package main

import (
	"context"
	"path/filepath"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/tests/cluster/rig"
	"github.com/tikvx/tikvx/tests/cluster/suite"
)

// buildCommand builds the command tikvx.
func buildCommand(ctx context.Context, root string) (binary string, err error) {
	binary = filepath.Join(root, "out", "cluster-tikvx")
	return binary, rig.BuildProgram(ctx, root, binary, "./cmd/tikvx")
}

// serve starts tikvx serve, and returns its PD endpoint.
func (t *test) serve(ctx context.Context) (pd string, stop func(), _ error) {
	server, err := rig.StartProgram(ctx, t.command, "serve", "--listen", "127.0.0.1:0")
	if err != nil {
		return "", nil, err
	}
	if pd, err = server.Line(); err != nil {
		server.Kill()
		return "", nil, err
	}
	return pd, server.Kill, nil
}

// startEmpty starts one TiKV store, or else tikvx serve, since unistore does not split regions on request.
func (t *test) startEmpty(ctx context.Context, name string) (pd string, stop func(), _ error) {
	if !t.servers.Real() {
		return t.serve(ctx)
	}
	cluster, err := t.start(ctx, name, rig.Config{Stores: 1})
	if err != nil {
		return "", nil, err
	}
	return cluster.Endpoint, cluster.Close, nil
}

// onServed runs the suite against tikvx serve, including the checks that unistore does not support.
func onServed(ctx context.Context, t *test, _ *result) error {
	logf("tikvx serve")
	pd, stop, err := t.serve(ctx)
	if err != nil {
		return err
	}
	defer stop()
	if err := splitAlphabet(ctx, pd); err != nil {
		return err
	}
	if err := suite.Run(ctx, pd, suite.Default, progress("served")); err != nil {
		return err
	}
	return suite.RunNewest(ctx, pd, progress("served"))
}

// splitAlphabet splits the cluster into the regions that an empty unistore starts with. The suite and the bank
// workloads rely on these regions.
func splitAlphabet(ctx context.Context, pd string) error {
	client, err := tikvx.Open(ctx, []string{pd})
	if err != nil {
		return err
	}
	defer client.Close(ctx) //nolint:errcheck // the regions are there
	return suite.SplitAlphabet(ctx, client)
}
