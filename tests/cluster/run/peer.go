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
	"github.com/tikvx/tikvx/tests/support/workload/bank"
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

// buildOnClientgo builds a program of tests/peer with the module clientgo in place of client-go, and returns its path.
func buildOnClientgo(ctx context.Context, name string) (binary string, err error) {
	root, err := rig.Root()
	if err != nil {
		return "", err
	}
	peer := filepath.Join(root, "tests", "peer")
	binary = filepath.Join(root, "out", "clientgo-"+name)
	replaces := "\nreplace github.com/tikv/client-go/v2 => ../../clientgo\nreplace github.com/tikvx/tikvx => ../..\n"
	for extension, added := range map[string]string{".mod": replaces, ".sum": ""} {
		text, err := os.ReadFile(filepath.Join(peer, "go"+extension))
		if err == nil {
			err = os.WriteFile(binary+extension, append(text, added...), 0o644)
		}
		if err != nil {
			return "", err
		}
	}
	return binary, rig.BuildProgram(ctx, peer, binary, "./"+name, "-modfile="+binary+".mod", "-tags=valueentry")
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
