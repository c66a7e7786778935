package main

import (
	"fmt"
	"path/filepath"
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
	for _, wrong := range []string{"yesterday", "0", "7", "-7", "+419430400000000007"} {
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
			require.Contains(t, stderr, fmt.Sprintf("the timestamp %d is 1970-", at))
		}
	}
	u.expect("a\tkept\n", "scan")
}
