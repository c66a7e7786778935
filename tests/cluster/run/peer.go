package main

import (
	"context"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"time"

	"github.com/tikvx/tikvx/tests/cluster/rig"
	"github.com/tikvx/tikvx/tests/workload/bank"
)

// buildPeer builds a client-go program of tests/peer and returns its path.
func buildPeer(ctx context.Context, name string) (binary string, err error) {
	root, err := rig.Root()
	if err != nil {
		return "", err
	}
	binary = filepath.Join(root, "out", "client-go-"+name)
	return binary, rig.BuildProgram(ctx, filepath.Join(root, "tests", "peer"), binary, "./"+name)
}

// runPeer runs client-go's transfers on the same accounts for the given duration.
func runPeer(ctx context.Context, binary, pd string, length time.Duration) (bank.Report, error) {
	var report bank.Report
	cmd := exec.CommandContext(ctx, binary, "-pd", pd, "-prefix", "bank", "-accounts", strconv.Itoa(accounts),
		"-initial", strconv.Itoa(initial), "-for", length.String())
	cmd.Stderr = os.Stderr
	output, err := cmd.Output()
	if err != nil {
		return report, err
	}
	return report, json.Unmarshal(output, &report)
}
