package main

import (
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
)

// The raw key is outside the range, so only the watch finds it.
func TestCommandsExplainRawKeysInAWatchedRegion(t *testing.T) {
	t.Parallel()
	const reason = "not safe to watch: it shares a region with raw keys, and a raw write to a watched region can crash"
	f := newBackupFixture(t, sim.Config{})
	f.expect("", "put", "--raw", "leader", "v")
	status, _, stderr := call(t, "put", "config", "v", "--mix-kinds", "--pd", f.pd)
	require.Zero(t, status, stderr)
	f.expectBackup(statusUsage, "(?m)^tikvx: the range is "+reason, "run", "--prefix", "config", "--pd", f.pd)
	_, _, stderr = call(t, "backup", "run", f.dir, "--prefix", "config", "--pd", f.pd)
	remedy := regexp.MustCompile(`run "tikvx (barriers delete backup-\w+)"`).FindStringSubmatch(stderr)
	require.NotNil(t, remedy, stderr)
	status, _, stderr = call(t, append(strings.Fields(remedy[1]), "--yes", "--pd", f.pd)...)
	require.Zero(t, status, stderr)

	status, _, stderr = call(t, "watch", "--prefix", "config", "--pd", f.pd)
	require.Equal(t, statusUsage, status)
	require.Contains(t, stderr, "tikvx: --prefix: "+reason)
}
