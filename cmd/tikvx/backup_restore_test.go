package main

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app/backup"
	"github.com/tikvx/tikvx/app/dump"
	"github.com/tikvx/tikvx/ports"
)

// These tests cover the commands with which an operator finds a problem, and restores.

func TestBackupChangesFindsTheCommitThatRestoreUndoes(t *testing.T) {
	t.Parallel()
	f := newBackupFixture(t, sim.Config{})
	f.record()
	out := f.expectBackup(0, "^tikvx: listed the changes from .*\n$", "changes")
	found := regexp.MustCompile(`^(\S+Z)\t(\d+)\tput\tuser/3\tc\n(\S+Z)\t(\d+)\tdelete\tuser/1\n$`).FindStringSubmatch(out)
	require.NotNil(t, found, out)
	require.Equal(t, fmt.Sprintf(`{"commit_ts":%q,"time":%q,"op":"delete","key":"user/1"}`+"\n", found[4], found[3]),
		f.expectBackup(0, "listed", "changes", "--since", found[2], "--json"))
	require.Contains(t, f.expectBackup(0, "listed", "changes", "--until", found[1]), "user/3")
	require.Empty(t, f.expectBackup(0, "listed", "changes", "--prefix", "user/2"))
	f.expectBackup(statusUsage, "it has changes only from", "changes", "--until", "1d")

	deletion, err := strconv.ParseUint(found[4], 10, 64)
	require.NoError(t, err)
	f.expect("", "put", "user/4", "d")
	restore := []string{"backup", "restore", f.dir, "--at", fmt.Sprint(deletion - 1), "--pd", f.pd}
	status, _, stderr := callWith(t, "no\n", restore...)
	require.Equal(t, statusUsage, status, stderr)
	require.Regexp(t, `^tikvx: source: cluster 7000001, no keyspace, backup \w+\n`+
		`tikvx: target: cluster 7000001, no keyspace\n`+
		`tikvx: exported 3 keys at timestamp \d+ .*\n.*add 1, change 0 and delete 1 key; type yes`, stderr)
	require.Contains(t, f.expectBackup(0, "exported", "restore", append(restore[3:], "--dry-run")...), "would add 1,")
	f.expect("other\t0\nuser/2\tb\nuser/3\tc\nuser/4\td\n", "scan")

	kept := filepath.Join(t.TempDir(), "kept.jsonl")
	f.expectBackup(0, "add 1, change 0 and delete 0 keys\n", "restore",
		append(restore[3:], "--yes", "--atomic", "--prefix", "user/1", "-o", kept)...)
	text, err := os.ReadFile(kept)
	require.NoError(t, err)
	require.Contains(t, string(text), `{"key":"user/1","value":"a"}`)
	status, out, stderr = callWith(t, "yes\n", restore...)
	require.Zero(t, status, stderr)
	require.Equal(t, "loaded 0 keys; 1 deleted; 3 already present\n", out)
	f.expect("other\t0\nuser/1\ta\nuser/2\tb\nuser/3\tc\n", "scan")
}

// Each command stands for one machine, with a client of its own.
func TestBackupRestoresRangesConcurrentlyAtOneTime(t *testing.T) {
	t.Parallel()
	f := newBackupFixture(t, sim.Config{})
	f.expectWithInput("key,value\na,1\nm,2\nz,3", "loaded 3 keys\n", "load")
	_, stop := f.start("--all", "--every", "1h")
	f.expect("", "put", "b", "4")
	moment := f.now()
	f.expectWithInput("key,value\na,x\nc,x\nn,x\nz,x", "loaded 4 keys\n", "load", "--overwrite")
	f.expect("", "del", "m")
	stop()
	var machines sync.WaitGroup
	for _, bound := range []string{"--to", "--from"} {
		machines.Go(func() {
			status, _, stderr := call(t, "backup", "restore", f.dir, "--at", moment, bound, "m", "--yes", "--pd", f.pd)
			assert.Zero(t, status, stderr)
			assert.Contains(t, stderr, " at timestamp "+moment)
		})
	}
	machines.Wait()
	f.expect("a\t1\nb\t4\nm\t2\nz\t3\n", "scan")
}

func TestAdviceAfterAFailedRestoreCanSucceed(t *testing.T) {
	onlyRaw := &tikvx.Error{
		Code: tikvx.ErrRejected, Outcome: tikvx.NotApplied, Text: "API version V1ttl, the request is of version V1",
	}
	for advice, err := range map[string]*dump.LoadError{
		`written \(.*timestamp as --at\)$`:      {Written: 2, Err: &tikvx.Error{Code: tikvx.ErrUnavailable}},
		`--mix-kinds.*pipe tikvx backup export`: {Name: "the export", Err: dump.ErrKind},
		`only transactional keys\)$`:            {Err: onlyRaw},
	} {
		require.Regexp(t, advice, explain(explainLoad(err), "tikvx backup restore"))
	}
}

func TestBackupStatusFailsAfterTheLossOfTheOldestBase(t *testing.T) {
	t.Parallel()
	f := newBackupFixture(t, sim.Config{})
	f.record()
	_, stop := f.start("--prefix", "user/", "--every", "10ms", "--base-every", "10ms", "--buffer", "1")
	stop()
	require.NoError(t, os.Remove(f.files("base-*")[0]))
	f.expectBackup(1, "gap: a full snapshot is missing.*\n.*the backup has a gap within the last 24 hours",
		"status", "--max-age", "1h")
}

func TestBackupChangesMarksComparedKeys(t *testing.T) {
	t.Parallel()
	f := newBackupFixture(t, sim.Config{})
	_, stop := f.start("--all", "--every", "1h", "--keep", "30d")
	f.expect("", "put", "r1", "a")
	f.expect("", "put", "s1", "b")
	stop()
	require.Regexp(t, `^\S+Z\t\d+\tput\ts1\tb\nby \S+Z\t\d+\tput\tr1\ta\n$`, f.expectBackup(0, "by comparing", "changes"))
	require.Contains(t, f.expectBackup(0, "by comparing", "changes", "--json"), `"compared_after":"`)

	stderr, stop := f.start("--all", "--every", "10ms", "--base-every", "10ms")
	stop()
	require.Contains(t, stderr.String(), "keep=720h0m0s", "a start without --keep lowers the retention")
}

// The stored folder has bases that are not at the first timestamp of their millisecond, a gap and a mismatch.
func TestBackupExportAcceptsTheTimesOfMessages(t *testing.T) {
	t.Parallel()
	f := backupFixture{cli{t: t}, "../../app/backup/testdata/version1"}
	var messages string
	for _, args := range [][]string{{"status"}, {"export", "--at", "2025-01-01 00:00:00Z"}, {"export", "--at", "0s"}} {
		_, _, stderr := call(t, append([]string{"backup", args[0], f.dir}, args[1:]...)...)
		messages += stderr
	}
	require.Contains(t, messages, "gap: no time between")
	times := regexp.MustCompile(`[\d-]+T[\d:.]+Z`).FindAllString(messages, -1)
	require.Len(t, times, 4, messages)
	for _, at := range times {
		f.expectBackup(0, "^tikvx: exported", "export", "--at", at)
		f.expectBackup(0, "^tikvx: exported", "export", "--at", strings.Replace(at, "T", " ", 1))
	}
	listed := f.expectBackup(5, "(?s)lacks the changes between .*has missed changes between .*incomplete", "changes")
	require.NotEmpty(t, listed)
}

// A printed time is less precise than a timestamp, so as a bound it can still lie in a gap.
func TestBackupChangesNamesBoundsThatAvoidEachDefect(t *testing.T) {
	t.Parallel()
	const dir = "../../app/backup/testdata/version1"
	_, _, stderr := call(t, "backup", "changes", dir)
	advice := regexp.MustCompile(`(backup .* between).*; --until (\d+) or --since (\d+)`)
	defects := advice.FindAllStringSubmatch(stderr, -1)
	require.Len(t, defects, 2, stderr)
	for _, defect := range defects {
		for _, bound := range []string{"--until=" + defect[2], "--since=" + defect[3]} {
			_, _, stderr := call(t, "backup", "changes", dir, bound)
			require.Contains(t, stderr, "listed the changes")
			require.NotContains(t, stderr, defect[1])
		}
	}
}

func TestBackupStatusWithMaxAgeChecksMoreThanTheAge(t *testing.T) {
	now := time.UnixMilli(1_800_000_000_000)
	ago := func(d time.Duration) tikvx.Timestamp { return tikvx.TimestampAt(now.Add(-d)) }
	gap := func(d time.Duration) []backup.Span { return []backup.Span{{After: ago(d + time.Hour), Before: ago(d)}} }
	for _, test := range []struct {
		status backup.Status
		want   string
	}{
		{backup.Status{Position: ago(-time.Minute), LastDump: ago(99 * time.Hour), Gaps: gap(25 * time.Hour)}, "^$"},
		{backup.Status{Position: ago(0), LastDump: ago(2 * time.Hour), DumpEvery: time.Hour}, "^$"},
		{backup.Status{Position: ago(0), LastDump: ago(3 * time.Hour), DumpEvery: time.Hour}, "^the last full snapshot"},
		{backup.Status{Position: ago(-61 * time.Second)}, "in the future"},
		{backup.Status{Position: ago(0), Gaps: gap(23 * time.Hour)}, "^the backup has a gap within the last 24 hours$"},
	} {
		s := backupStatus{Status: test.status, now: now}
		require.Regexp(t, test.want, s.problems(ago(time.Hour)).Error())
		require.Empty(t, s.problems(0))
	}
}

func TestBackupStatusHasSpansInItsJSON(t *testing.T) {
	span := backup.Span{After: 1 << 60, Before: 2 << 60}
	s := backupStatus{now: time.Now(), Status: backup.Status{
		Gaps: []backup.Span{span}, Inexact: []backup.InexactSpan{{Span: span, Range: tikvx.PrefixRange([]byte("r"))}},
	}}
	var out strings.Builder
	require.NoError(t, s.printJSON(&out))
	require.True(t, json.Valid([]byte(out.String())), out.String())
	require.Regexp(t, `"gaps":\[\{"after":\{"ts":"1152921504606846976".*"inexact":\[\{"after".*"from":"r","to":"s"\}\]`,
		out.String())
}

func TestBackupRestoreNamesBothKeyspaces(t *testing.T) {
	t.Parallel()
	keyspaces := []ports.Keyspace{{ID: 7, Name: "app"}, {ID: 8, Name: "drill"}}
	f := newBackupFixture(t, sim.Config{API: sim.APIV2, Keyspaces: keyspaces})
	_, stop := f.start("--all", "--keyspace", "app")
	stop()
	f.expectBackup(0, `source: .* ID 7 \(app\), .*\n.*target: .* ID 8 \(drill\)\n`, "restore",
		"--pd", f.pd, "--keyspace", "drill", "--dry-run")
}
