package rig

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
)

// Names of the stand-in servers, with the versions that the go.mod files in pd, unistore and raft pin. All are built
// from unmodified sources.
const (
	rigPD     = "the rig's PD (8.1 line, 7179657d)"
	rigStores = "the rig's stores (no TiKV: unistore of TiDB a165d9fd; with Raft, ngaut/unistore 65768917)"
)

// buildPD builds the stand-in PD into out/servers. With a warm build cache this takes seconds.
func (s *Servers) buildPD(ctx context.Context, root string) error {
	s.PD, s.PDName = filepath.Join(root, "out", "servers", "pd-server"), rigPD
	return buildServer(ctx, filepath.Join(root, "tests", "cluster", "pd"), s.PD, "github.com/tikv/pd/cmd/pd-server",
		"-tags=without_dashboard")
}

// buildUnistore builds the single stand-in store into out/servers. [Servers.BuildRaft] builds the other stand-in.
func (s *Servers) buildUnistore(ctx context.Context, root string) error {
	modules, out := filepath.Join(root, "tests", "cluster"), filepath.Join(root, "out", "servers")
	s.Unistore, s.StoreName = filepath.Join(out, "unistore"), rigStores
	s.Raft, s.raftModule = filepath.Join(out, "raft-store"), filepath.Join(modules, "raft")
	return buildServer(ctx, filepath.Join(modules, "unistore"), s.Unistore, ".")
}

// BuildRaft builds the stand-in store with Raft, unless the stores are real. [Start] calls it for a cluster of three
// stores, so a run with single stores never compiles it.
func (s Servers) BuildRaft(ctx context.Context) error {
	if s.raftModule == "" {
		return nil
	}
	return buildServer(ctx, s.raftModule, s.Raft, ".", "-ldflags=-checklinkname=0")
}

// buildServer builds a stand-in server. With UNOPTIMIZED=1 it compiles in less than half the time, and runs slower. The
// standard library keeps its usual flags, so that it comes from the build cache.
func buildServer(ctx context.Context, dir, binary, pkg string, flags ...string) error {
	if os.Getenv("UNOPTIMIZED") == "1" {
		flags = append(flags, "-gcflags=all=-N -l -dwarf=false", "-gcflags=std=")
	}
	return BuildProgram(ctx, dir, binary, pkg, flags...)
}

// BuildProgram builds one program of the module in dir.
func BuildProgram(ctx context.Context, dir, binary, pkg string, flags ...string) error {
	args := append([]string{"build", "-o", binary}, flags...)
	cmd := exec.CommandContext(ctx, "go", append(args, pkg)...)
	cmd.Dir = dir
	cmd.Env = append(os.Environ(), "GOFLAGS=-mod=mod -buildvcs=false")
	if output, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("build %s: %w\n%s", filepath.Base(binary), err, output)
	}
	return nil
}

// Root finds the repository's root directory above the working directory.
func Root() (string, error) {
	dir, err := os.Getwd()
	if err != nil {
		return "", err
	}
	for {
		if _, err := os.Stat(filepath.Join(dir, "tests", "cluster", "rig")); err == nil {
			return dir, nil
		}
		parent := filepath.Dir(dir)
		if parent == dir {
			return "", fmt.Errorf("not inside the repository: no tests/cluster/rig above %s", dir)
		}
		dir = parent
	}
}
