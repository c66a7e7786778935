//go:build unix

package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/serve"
	"github.com/tikvx/tikvx/ports"
)

// twoRegions serves a cluster with 2,000 keys in two regions.
func twoRegions(t *testing.T) *serve.Cluster {
	world, err := sim.New(sim.Config{Epoch: time.Now().UnixMilli(), Splits: [][]byte{[]byte("u/1000")}})
	require.NoError(t, err)
	c, err := serve.Start(world, serve.Config{})
	require.NoError(t, err)
	t.Cleanup(c.Close)
	var rows strings.Builder
	rows.WriteString("key,value\n")
	for i := range 2000 {
		fmt.Fprintf(&rows, "u/%04d,value\n", i)
	}
	status, _, stderr := callWith(t, rows.String(), "load", "--pd", c.PD())
	require.Equal(t, statusOK, status, stderr)
	return c
}

// stallSecondRegion drops the scans of the second region. The channel is closed at the first one.
func stallSecondRegion(c *serve.Cluster) <-chan struct{} {
	stalled := make(chan struct{})
	notify := sync.OnceFunc(func() { close(stalled) })
	c.Do(func(w *sim.World) {
		w.Intercept(ports.VerbScan, func(x *sim.Exchange) {
			if string(x.Request.(*ports.ScanRequest).Range.Start) >= "u/1000" {
				x.Drop()
				notify()
			}
		})
	})
	return stalled
}

// terminateHalfway runs a command, and sends it SIGTERM when it has reached the second region.
func terminateHalfway(t *testing.T, args ...string) (stderr string) {
	c := twoRegions(t)
	stalled := stallSecondRegion(c)
	var messages strings.Builder
	cmd := process(t, append(args, "--pd", c.PD())...)
	cmd.Stderr = &messages
	require.NoError(t, cmd.Start())
	<-stalled
	require.NoError(t, cmd.Process.Signal(syscall.SIGTERM))
	require.Error(t, cmd.Wait())
	return messages.String()
}

func TestFailedScanLeavesNoFileUnderTheFinalName(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "monday.jsonl")
	stderr := terminateHalfway(t, "scan", "--all", "--json", "-o", path)
	require.NoFileExists(t, path)
	require.Contains(t, stderr, path+" was not created; the incomplete output is in "+path+".partial\n")
}

func TestFailedScanLeavesNoFileBehindADanglingLink(t *testing.T) {
	t.Parallel()
	link := filepath.Join(t.TempDir(), "latest")
	require.NoError(t, os.Symlink("monday", link))
	terminateHalfway(t, "scan", "--all", "-o", link)
	_, err := os.Stat(link)
	require.ErrorIs(t, err, os.ErrNotExist)

	status, _, stderr := call(t, "scan", "-o", link, "--pd", cluster(t, sim.Config{}))
	require.Equal(t, statusOK, status)
	require.Contains(t, stderr, "monday.partial is left from another run")
	require.FileExists(t, filepath.Join(filepath.Dir(link), "monday"))
}

func TestNewOutputMayHaveTheLongestName(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), strings.Repeat("x", 255))
	cli{t: t, pd: cluster(t, sim.Config{})}.expect("", "scan", "-o", path)
	requireDirectory(t, path, map[string]string{filepath.Base(path): ""})
}

func TestFailedDumpLeavesNoFile(t *testing.T) {
	t.Parallel()
	path := existingBackup(t)
	terminateHalfway(t, "dump", "-o", path)
	terminateHalfway(t, "dump", "-o", path+"-monday.gz")
	requireDirectory(t, path, map[string]string{"backup": "old"})
}

func TestNewOutputHasOrdinaryPermissions(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	cli{t: t, pd: cluster(t, sim.Config{})}.expect("", "scan", "-o", filepath.Join(dir, "scan"))
	require.NoError(t, os.WriteFile(filepath.Join(dir, "other"), nil, 0o666))
	scan, err := os.Stat(filepath.Join(dir, "scan"))
	require.NoError(t, err)
	other, err := os.Stat(filepath.Join(dir, "other"))
	require.NoError(t, err)
	require.Equal(t, other.Mode(), scan.Mode())
}

func TestDeletionOnAFullDiskNamesTheFlag(t *testing.T) {
	t.Parallel()
	c := twoRegions(t)
	c.Do(func(w *sim.World) {
		for _, s := range w.Stores() {
			w.SetDisk(s.ID, sim.DiskAlmostFull)
		}
	})
	for _, args := range [][]string{{"del", "u/0001"}, {"delete-range", "--prefix", "u/", "--yes"}} {
		const hint = "delete-range --allow-disk-full"
		var status int
		var stderr string
		// On a busy machine, the short timeout can pass before the store has rejected a request.
		for _, timeout := range []string{"500ms", "10s"} {
			status, _, stderr = call(t, append(args, "--timeout", timeout, "--pd", c.PD())...)
			require.NotEqual(t, statusOK, status)
			if strings.Contains(stderr, hint) {
				break
			}
		}
		require.Contains(t, stderr, hint)
	}
	status, _, stderr := call(t, "delete-range", "--prefix", "u/", "--allow-disk-full", "--yes", "--pd", c.PD())
	require.Equal(t, statusOK, status, stderr)
}
