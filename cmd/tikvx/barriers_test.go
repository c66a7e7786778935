package main

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/serve"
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

// Global barriers have their own names. PD chooses the first timestamp, and rejects an earlier one.
func TestGlobalBarrierIsSetRenewedAndDeleted(t *testing.T) {
	// The clock starts shortly before the end of a window of the TSO, so the wait for PD's floor is short.
	w, err := sim.New(sim.Config{Epoch: time.Now().Truncate(time.Minute).Add(-300 * time.Millisecond).UnixMilli()})
	require.NoError(t, err)
	c, err := serve.Start(w, serve.Config{})
	require.NoError(t, err)
	t.Cleanup(c.Close)
	u := cli{t: t, pd: c.PD()}
	status, out, stderr := call(t, "barriers", "set", "backup", "--ttl", "1h", "--global", "--pd", u.pd)
	require.Zero(t, status, stderr)
	ts := strings.TrimSpace(out)
	u.expect(out, "barriers", "set", "backup", "--ttl", "0", "--global", "--at", ts)
	status, _, stderr = call(t, "barriers", "set", "early", "--ttl", "1h", "--global", "--at", "1h", "--pd", u.pd)
	require.NotZero(t, status)
	require.Contains(t, stderr, "no global barrier below the timestamp "+ts)
	status, _, stderr = call(t, "barriers", "delete", "backup", "--yes", "--pd", u.pd)
	require.Equal(t, 2, status)
	require.Contains(t, stderr, `the barrier "backup" is global; add --global`)

	u.expect(out, "barriers", "set", "backup", "--ttl", "0", "--at", ts)
	_, out, _ = call(t, "barriers", "--pd", u.pd)
	require.Regexp(t, `\nbackup .* never\nbackup .* never +global\n$`, out)
	_, out, _ = call(t, "barriers", "--json", "--pd", u.pd)
	require.Regexp(t, `^{[^g]*(age[^g]*)?}\n{.*"global":true}\n$`, out)
	u.expect("", "barriers", "delete", "backup", "--yes", "--global")
	status, _, stderr = call(t, "barriers", "delete", "backup", "--yes", "--global", "--pd", u.pd)
	require.Equal(t, 2, status)
	require.Contains(t, stderr, `the barrier "backup" is not global; omit --global`)
}
