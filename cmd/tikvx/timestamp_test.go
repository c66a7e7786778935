package main

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
)

func TestParseTimestamp(t *testing.T) {
	ts, err := parseTimestamp("--to", "419430400000000007")
	require.NoError(t, err)
	require.Equal(t, tikvx.Timestamp(419430400000000007), ts)
	ts, err = parseTimestamp("--to", "2026-05-04T12:00:00Z")
	require.NoError(t, err)
	require.Equal(t, tikvx.TimestampAt(ts.Time()), ts)
	simulated := tikvx.TimestampAt(time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC).Add(-time.Hour))
	ts, err = parseTimestamp("--to", fmt.Sprint(uint64(simulated)))
	require.NoError(t, err)
	require.Equal(t, simulated, ts)
	for _, wrong := range []string{"yesterday", "0", "7", "41943040000000000", "-7", "+419430400000000007"} {
		_, err = parseTimestamp("--to", wrong)
		require.Error(t, err, wrong)
	}
}

// A Unix time in seconds, milliseconds or microseconds would be a PD timestamp of 1970. Every command must reject it.
func TestUnixTimeIsNoTimestamp(t *testing.T) {
	u := cli{t: t, pd: cluster(t, sim.Config{})}
	u.expect("", "put", "a", "kept")
	file := filepath.Join(t.TempDir(), "job.json")
	for _, at := range []int64{time.Now().Unix(), time.Now().UnixMilli(), time.Now().UnixMicro()} {
		for _, args := range [][]string{
			{"flashback", "--all", "--job", file, "--yes", "--at", fmt.Sprint(at)},
			{"destroy-range", "--all", "--yes", "--unused-since", fmt.Sprint(at)},
			{"barriers", "set", "b", "--ttl", "1h", "--at", fmt.Sprint(at)},
			{"external-timestamp", "set", fmt.Sprint(at)},
		} {
			status, _, stderr := call(t, append(args, "--pd", u.pd)...)
			require.Equal(t, 2, status, "%v: %s", args, stderr)
			require.Contains(t, stderr, fmt.Sprintf("%d is too small for a PD timestamp (it would mean 1970-", at))
		}
	}
	u.expect("a\tkept\n", "scan")
}

// --at reads an old version at a GC barrier's timestamp, and "gc estimate" counts that version as garbage.
func TestAtReadsOldVersions(t *testing.T) {
	u := cli{t: t, pd: cluster(t, sim.Config{})}
	u.expect("", "put", "k", "old")
	_, out, _ := call(t, "barriers", "set", "backup", "--ttl", "1h", "--pd", u.pd)
	at := strings.TrimSpace(out)
	u.expect("", "put", "k", "new")
	u.expect("old", "get", "k", "--at", at)
	u.expect("k\told\n", "scan", "--at", at)
	u.expect("about 1 old versions with 4 bytes, estimated from 1 of 1 keys\n", "gc", "estimate", "--keep", "0")
	u.expect(`{"keys":1,"sampled":1,"versions":0,"bytes":0}`+"\n", "gc", "estimate", "--json")

	for _, args := range [][]string{
		{"get", "k", "--at", at, "--raw"}, {"scan", "--at", ""}, {"get", "k", "--at", "2200-01-01T00:00:00Z"},
		{"delete-range", "--from", "a", "--to", "", "--yes"}, {"delete-range", "--from", "", "--to", "z", "--yes"},
		{"flashback", "--all", "--at", at, "--yes", "--job", t.TempDir() + "/missing/job"},
	} {
		status, _, stderr := call(t, append(args, "--pd", u.pd)...)
		require.Equal(t, statusUsage, status, "%v: %s", args, stderr)
	}
	u.expect("new", "get", "k")
	_, out, _ = call(t, "barriers", "--pd", u.pd)
	require.NotContains(t, out, "flashback")
}

// The simulated PD's clock is years away from the local one.
func TestAgeCountsBackFromClockOfPD(t *testing.T) {
	u := cli{t: t, pd: cluster(t, sim.Config{Epoch: time.Date(2020, 3, 10, 12, 0, 0, 0, time.UTC).UnixMilli()})}
	u.expect("", "put", "k", "v")
	u.expect("k\tv\n", "scan", "--at", "0s")
	u.expect("", "scan", "--at", "1h")
	for _, line := range []string{"barriers set b --ttl 1d --at 7d --json", "external-timestamp set 7d"} {
		status, out, stderr := call(t, append(strings.Fields(line), "--pd", u.pd)...)
		require.Zero(t, status, stderr)
		require.Contains(t, out, "2020-03-03T12:")
	}
	for _, age := range []string{"0", "-5m", "5", "30000d"} {
		status, _, stderr := call(t, "get", "k", "--at="+age, "--pd", u.pd)
		require.Equal(t, statusUsage, status, stderr)
	}
	u.expect("", "flashback", "--all", "--at", "1h", "--yes", "--job", filepath.Join(t.TempDir(), "job.json"))
	u.expect("", "scan")
}
