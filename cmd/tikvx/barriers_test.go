package main

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
)

// "gc status" shows a forgotten GC barrier, and "barriers delete" deletes it after confirmation.
func TestBarrierIsListedAndDeleted(t *testing.T) {
	ago := tikvx.TimestampAt(time.Now().Add(-time.Hour / 2))
	pd := clusterAfterGC(t, false, tikvx.Barrier{Name: "nightly\n", TS: ago, TTL: tikvx.Forever})
	u := cli{t: t, pd: pd}
	status, out, stderr := call(t, "gc", "status", "--pd", pd)
	require.Zero(t, status, stderr)
	require.Regexp(t, `\nnightly\\n +\S+Z +30m\S* +never\n$`, out)
	_, out, _ = call(t, "__complete", "--pd", pd, "barriers", "delete", "")
	require.Equal(t, "nightly\n:4\n", out) // the name's newline is cut: completions are lines

	status, _, stderr = call(t, "barriers", "delete", "nightly", "--pd", pd)
	require.Equal(t, 2, status)
	require.Contains(t, stderr, `there is no barrier "nightly"; "tikvx barriers" lists them`)
	status, _, stderr = callWith(t, "no\n", "barriers", "delete", "nightly\n", "--pd", pd)
	require.Equal(t, 2, status)
	require.Regexp(t, `this will let GC collect the versions that nightly.* protects since \S+Z; type yes`, stderr)
	u.expect("", "barriers", "delete", "nightly\n", "--yes")
	u.expect("", "barriers")
	u.expect("", "barriers", "--json")
}

// "barriers set" prints the barrier's timestamp, and rejects a timestamp below the txn safe point.
func TestSetBarrierPrintsTimestamp(t *testing.T) {
	u := cli{t: t, pd: clusterAfterGC(t, false)}
	status, out, stderr := call(t, "barriers", "set", "backup", "--ttl", "24h", "--pd", u.pd)
	require.Zero(t, status, stderr)
	ts, err := parseTimestamp("stdout", out[:len(out)-1])
	require.NoError(t, err)
	require.WithinDuration(t, time.Now(), ts.Time(), 10*time.Second)
	status, out, stderr = call(t, "barriers", "set", "audit", "--ttl", "0", "--at", out[:len(out)-1], "--json",
		"--pd", u.pd)
	require.Zero(t, status, stderr)
	require.Regexp(t, `^{"name":"audit","ts":"\d+","time":"\S+Z"(,"age_seconds":\d+)?}\n$`, out)
	status, out, stderr = call(t, "barriers", "--pd", u.pd)
	require.Zero(t, status, stderr)
	require.Regexp(t, `^barrier +keeps everything since +age +expires in\n`+
		`audit +\S+Z +\d+s +never\nbackup +\S+Z +\d+s +2[34]h\S*\n$`, out)
	status, _, stderr = call(t, "barriers", "set", "late", "--ttl", "1h", "--at", "2020-01-01T00:00:00Z", "--pd", u.pd)
	require.Equal(t, 5, status)
	require.Contains(t, stderr, "garbage before a later timestamp is being collected already")
}
