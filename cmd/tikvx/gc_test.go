package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/adapters/sim/serve"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/ports/porttest"
)

// clusterAfterGC serves a cluster whose safe points are an hour old, with the given GC barriers.
func clusterAfterGC(t *testing.T, tidb bool, barriers ...tikvx.Barrier) (pd string) {
	t.Helper()
	return clusterAfterGCWith(t, sim.APIAny, tidb, barriers...)
}

// clusterAfterGCWith is clusterAfterGC for stores with an API configuration.
func clusterAfterGCWith(t *testing.T, api sim.API, tidb bool, barriers ...tikvx.Barrier) (pd string) {
	t.Helper()
	w, err := sim.New(sim.Config{API: api, Epoch: time.Now().Add(-3 * time.Second).UnixMilli()})
	require.NoError(t, err)
	w.RegisterTiDB(tidb)
	collector := w.Client("collector")
	for _, kind := range []ports.AdminKind{ports.AdminAdvanceTxnSafePoint, ports.AdminAdvanceGCSafePoint} {
		hourAgo := tikvx.TimestampAt(time.Now().Add(-time.Hour).Truncate(time.Second))
		r := ports.AdminRequest{Kind: kind, Keyspace: ports.NullKeyspace, TS: hourAgo}
		collector.Administer(&r, ports.Never, ports.Tok{}, make(porttest.Mailbox, 1))
		w.Run(w.Now().Add(time.Second), nil)
	}
	c, err := serve.Start(w, serve.Config{})
	require.NoError(t, err)
	t.Cleanup(c.Close)
	db, err := tikvx.Open(t.Context(), []string{c.PD()})
	require.NoError(t, err)
	for _, b := range barriers {
		require.NoError(t, db.Admin().SetBarrier(t.Context(), b))
	}
	require.NoError(t, db.Close(t.Context()))
	return c.PD()
}

// A dry run, or a round that cannot advance the safe point, returns at once and prints the safe point.
func TestGCOncePrintsSafePoint(t *testing.T) {
	ago := func(d time.Duration) tikvx.Timestamp { return tikvx.TimestampAt(time.Now().Add(-d)) }
	pd := clusterAfterGC(t, false, tikvx.Barrier{Name: "nightly\n\x1b[2J", TS: ago(30 * time.Minute), TTL: time.Hour})
	for args, want := range map[string]string{
		"--keep 2h --once":           `^garbage is collected until \S+Z, 0 locks resolved\n$`,
		"--keep 2h --once --json":    `^{"safe_point":"\d+","safe_point_time":"\S+Z","locks":0}\n$`,
		"--keep 1m --dry-run":        `^garbage would be collected until .*; held back by nightly\\n\\x1b\[2J\n$`,
		"--keep 1m --dry-run --json": `"blocked_by":"nightly\\n\\u001b\[2J","locks":0,"dry_run":true}\n$`,
	} {
		status, out, stderr := call(t, strings.Fields("gc --pd "+pd+" "+args)...)
		require.Zero(t, status, stderr)
		require.Regexp(t, want, out)
		require.Empty(t, stderr)
	}
}

func TestGCWithTiDBNeedsFlag(t *testing.T) {
	pd := clusterAfterGC(t, true)
	status, _, stderr := call(t, "gc", "--keep", "2h", "--pd", pd)
	require.Equal(t, 5, status)
	require.Contains(t, stderr, "a TiDB collects garbage in this cluster; see --beside-tidb")
	status, _, stderr = call(t, "gc", "--keep", "2h", "--once", "--beside-tidb", "--pd", pd)
	require.Zero(t, status, stderr)
}

// "gc status" prints the safe points, and the barrier that blocks GC with its timestamp.
func TestGCStatusNamesBlockingBarrier(t *testing.T) {
	u := cli{t: t, pd: cluster(t, sim.Config{})}
	u.expect("snapshots can be read since  the beginning\n"+
		"garbage is collected until   never\n"+
		"held back by                 nothing  does a collector run? see tikvx gc --help\n", "gc", "status")
	u.expect(`{"txn_safe_point":{"ts":"0"},"gc_safe_point":{"ts":"0"},"barriers":[]}`+"\n", "gc", "status", "--json")

	now := tikvx.TimestampAt(time.Date(2026, 5, 4, 12, 0, 0, 0, time.UTC))
	ago := func(d time.Duration) tikvx.Timestamp { return tikvx.TimestampAt(now.Time().Add(-d)) }
	s := gcStatus{now: now, state: tikvx.GCState{
		TxnSafePoint: ago(73 * time.Hour), SafePoint: ago(73*time.Hour + 90*time.Second),
		Barriers: []tikvx.Barrier{
			{Name: "backup", TS: ago(73 * time.Hour), TTL: tikvx.Forever},
			{Name: "gone", TS: ago(80 * time.Hour)},
			{Name: "report", TS: ago(20 * time.Minute), TTL: 90 * time.Minute},
		},
	}}
	var out bytes.Buffer
	require.NoError(t, s.print(&out))
	require.Equal(t, `
snapshots can be read since  2026-05-01T11:00:00Z  3 days ago
garbage is collected until   2026-05-01T10:58:30Z  3 days ago
held back by                 backup                since 2026-05-01T11:00:00Z

barrier  keeps everything since  age     expires in
backup   2026-05-01T11:00:00Z    3 days  never
gone     2026-05-01T04:00:00Z    3 days  expired
report   2026-05-04T11:40:00Z    20m     1h30m
`, "\n"+out.String())
	out.Reset()
	require.NoError(t, s.printJSON(&out))
	var back struct {
		HeldBackBy string `json:"held_back_by"`
		Barriers   []map[string]any
	}
	require.NoError(t, json.Unmarshal(out.Bytes(), &back))
	require.Equal(t, "backup", back.HeldBackBy)
	require.Equal(t, map[string]any{
		"name": "report", "ts": fmt.Sprint(uint64(ago(20 * time.Minute))),
		"time": "2026-05-04T11:40:00Z", "age_seconds": 1200., "ttl_seconds": 5400.,
	}, back.Barriers[2])
	require.NotContains(t, back.Barriers[0], "ttl_seconds")
}

// serveGC runs the GC service on a simulated cluster until ctx is done. It must be called in a synctest bubble.
func serveGC(ctx context.Context, t *testing.T) (out, stderr string, err error) {
	var results, notes bytes.Buffer
	db, _, err := embed.Open(sim.Config{Epoch: time.Now().UnixMilli()}, logWarnings(&notes))
	require.NoError(t, err)
	c := gcFlags{keep: 10 * time.Minute, every: 5 * time.Minute}
	err = c.serve(ctx, db, &target{out: &results, stderr: &notes})
	require.NoError(t, db.Close(t.Context()))
	return results.String(), notes.String(), err
}

const gcStartMessage = "tikvx: collecting garbage that is older than 10m, until this process is interrupted (Ctrl-C)\n"

// The GC service prints a line for each round, and exits without an error when it is interrupted.
func TestGCServes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, interrupt := context.WithCancel(t.Context())
		time.AfterFunc(time.Hour, interrupt)
		out, stderr, err := serveGC(ctx, t)
		require.NoError(t, err)
		require.Equal(t, gcStartMessage, stderr)
		round := regexp.MustCompile(`(?m)^garbage is collected until \S+Z, 0 locks resolved$`)
		require.InDelta(t, 11, len(round.FindAllString(out, -1)), 2, out)
	})
}

// When --timeout stops the GC service, the message says whether a round has completed.
func TestGCServesUntilTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		_, stderr, err := serveGC(ctx, t)
		require.NoError(t, err)
		require.Equal(t, gcStartMessage+"tikvx: --timeout has expired, so this process stops collecting garbage\n", stderr)

		ctx, cancel = context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		out, stderr, err := serveGC(ctx, t)
		require.NoError(t, err)
		require.Empty(t, out)
		require.Contains(t, stderr, "--timeout expired before a GC round finished")
	})
}

// No round is due soon after another process's round, so the service times out without a round and without an error.
func TestGCTimesOutBeforeARoundIsDue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db, _, err := embed.Open(sim.Config{Epoch: time.Now().UnixMilli()})
		require.NoError(t, err)
		serve := func() string {
			ctx, cancel := context.WithTimeout(t.Context(), 4*time.Minute)
			defer cancel()
			c := gcFlags{keep: 10 * time.Minute}
			var out, stderr bytes.Buffer
			require.NoError(t, c.serve(ctx, db, &target{out: &out, stderr: &stderr}))
			return stderr.String()
		}
		require.Contains(t, serve(), "stops collecting garbage")
		require.Contains(t, serve(), "waits for its scheduled time")
		require.NoError(t, db.Close(t.Context()))
	})
}

func TestFormatDuration(t *testing.T) {
	for want, d := range map[string]time.Duration{
		"0s": 0, "59s": 59*time.Second + 1, "10m": 10 * time.Minute, "1h": time.Hour, "1h0m1s": time.Hour + time.Second,
		"47h": 47 * time.Hour, "2 days": 49 * time.Hour, "10s": 10 * time.Second,
	} {
		require.Equal(t, want, formatDuration(d))
	}
}

// After an unknown outcome of a GC round, the hint is to repeat it, not to read first.
func TestUnfinishedGCCanBeRepeated(t *testing.T) {
	err := &tikvx.Error{Op: "GC", Code: tikvx.ErrUnavailable, Outcome: tikvx.Unknown}
	require.Contains(t, explain(err, "tikvx gc"), "(a GC round can be repeated at any time)")
}
