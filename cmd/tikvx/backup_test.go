package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app/backup"
	"github.com/tikvx/tikvx/app/dump"
)

// backupFixture is a cluster, and a folder for its backup.
type backupFixture struct {
	cli
	dir string
}

func newBackupFixture(t *testing.T, cfg sim.Config) backupFixture {
	cfg.Epoch, cfg.FeedInterval = time.Now().Add(-time.Second).UnixMilli(), 30*time.Millisecond
	return backupFixture{cli{t: t, pd: cluster(t, cfg)}, filepath.Join(t.TempDir(), "backup")}
}

// start runs "backup run" until stop is called or the test ends. It returns once the folder has one more base, and the
// segment that each run writes at its start.
func (f backupFixture) start(flags ...string) (stderr *lockedBuffer, stop func()) {
	ctx, cancel := context.WithCancelCause(f.t.Context())
	stderr, ended := &lockedBuffer{}, make(chan int, 1)
	bases, segments := len(f.files("base-*.gz")), len(f.files("changes-*.gz"))
	go func() {
		args := append([]string{"backup", "run", f.dir, "--pd", f.pd}, flags...)
		ended <- run(ctx, args, streams{out: io.Discard, stderr: stderr})
	}()
	stop = sync.OnceFunc(func() {
		cancel(interruption{os.Interrupt})
		require.Zero(f.t, <-ended, stderr.String())
	})
	f.t.Cleanup(stop)
	require.Eventually(f.t, func() bool {
		return len(f.files("base-*.gz")) > bases && len(f.files("changes-*.gz")) > segments || len(ended) > 0
	}, time.Minute, 20*time.Millisecond)
	return stderr, stop
}

func (f backupFixture) files(pattern string) []string {
	paths, _ := filepath.Glob(filepath.Join(f.dir, pattern)) // the pattern is valid
	return paths
}

// expectBackup runs a subcommand of "backup" on the folder, and checks its exit status and its messages.
func (f backupFixture) expectBackup(want int, messages, subcommand string, flags ...string) (out string) {
	f.t.Helper()
	status, out, stderr := call(f.t, append([]string{"backup", subcommand, f.dir}, flags...)...)
	require.Equal(f.t, want, status, stderr)
	require.Regexp(f.t, messages, stderr)
	return out
}

// now returns the cluster's current timestamp.
func (f backupFixture) now() string {
	_, _, stderr := call(f.t, "dump", "--prefix", "none", "--pd", f.pd)
	return regexp.MustCompile(`\d{18}`).FindString(stderr)
}

// record backs up a base with user/1 and user/2, a moment with user/3 too, and the deletion of user/1. The interval
// between segments is an hour, so only the last segment has the changes.
func (f backupFixture) record() (moment string) {
	f.expectWithInput("key,value\nother,0\nuser/1,a\nuser/2,b", "loaded 3 keys\n", "load")
	_, stop := f.start("--prefix", "user/", "--every", "1h")
	f.expect("", "put", "user/3", "c")
	moment = f.now()
	f.expect("", "del", "user/1")
	stop()
	return moment
}

func TestBackupRestoresAMoment(t *testing.T) {
	t.Parallel()
	f := newBackupFixture(t, sim.Config{})
	moment := f.record()
	export := f.expectBackup(0, `^tikvx: exported 3 keys at timestamp `+moment+` \(.*\)\n$`, "export", "--at", moment)
	_, dumped, _ := call(t, "dump", "--prefix", "user/", "--at", moment, "--pd", f.pd)
	require.Equal(t, dumped, export)
	status, _, stderr := callWith(t, export, "load", "--replace", "--yes", "--pd", f.pd)
	require.Zero(t, status, stderr)
	f.expect("other\t0\nuser/1\ta\nuser/2\tb\nuser/3\tc\n", "scan")

	path := filepath.Join(t.TempDir(), "part.jsonl.gz")
	f.expectBackup(statusUsage, "cannot restore this point in time.*backup status", "export", "--at", "1d", "-o", path)
	require.NoFileExists(t, path)
	f.expectBackup(0, "exported 1 key ", "export", "--from", "user/1", "--to", "user/3", "-o", path)
	saved, err := os.ReadFile(path)
	require.NoError(t, err)
	require.Equal(t, "\x1f\x8b", string(saved[:2]))
	f.expectBackup(statusUsage, "^tikvx: the range is ", "export", "--prefix", "other")
	base, link := f.files("base-*")[0], path+".link"
	require.NoError(t, os.Link(base, link))
	for _, output := range []string{base, base + ".new", link} {
		f.expectBackup(statusUsage, "--output must not be in the backup's folder", "export", "-o", output)
	}

	identity := filepath.Join(f.dir, "backup.json")
	require.NoError(t, os.WriteFile(identity, nil, 0o600))
	f.expectBackup(statusFailed, "write it again", "export", "-o", path)
	kept, err := os.ReadFile(path)
	require.NoError(t, err)
	require.Equal(t, saved, kept)
}

func TestBackupStatusListsWhatExportAccepts(t *testing.T) {
	t.Parallel()
	f := newBackupFixture(t, sim.Config{})
	f.record()
	out := f.expectBackup(0, "^tikvx: the last full snapshot contains 2 keys\n$", "status", "--verify",
		"--max-age", "1h")
	found := regexp.MustCompile(`^cluster +7000001\nkeys +from user/ to before user0\nGC barrier +(backup-\w+)\n` +
		`bases +1\nsegments +2\nsize .*\nlast base .* ago\nposition .* ago\n\nfrom .*\n(\S+) +(\S+) +(\d+) (\d+) +ok\n$`).
		FindStringSubmatch(out)
	require.NotNil(t, found, out)
	for _, at := range found[2:] {
		f.expectBackup(0, "^tikvx: exported", "export", "--at", at)
	}
	out = f.expectBackup(1, "\ntikvx: the newest backed-up data is .* old, which exceeds --max-age\n$",
		"status", "--json", "--max-age", "2100-01-01T00:00:00Z")
	require.True(t, json.Valid([]byte(out)), out)
	require.Contains(t, out, `"last_base_keys":2,"gaps":[],"inexact":[],`)
	require.Contains(t, out, `"last_base":{"ts":"`+found[4]+`"`)
	require.Regexp(t, `"position":\{"ts":"`+found[5]+`".*"mismatch":false\}\],"damaged":\[\],"from":"user/","to":"user0"`,
		out)

	status, _, stderr := call(t, "barriers", "delete", found[1], "--yes", "--pd", f.pd)
	require.Zero(t, status, stderr)
	require.Contains(t, stderr, "warning: a backup has set this barrier")
	f.expect("", "barriers", "--json")
}

// The pipe runs the load whatever becomes of the export.
func TestFailedExportLetsNoReplaceChangeAKey(t *testing.T) {
	t.Parallel()
	f := newBackupFixture(t, sim.Config{})
	moment := f.record()
	export := f.expectBackup(0, "exported", "export", "--at", moment)
	db, err := tikvx.Open(t.Context(), []string{f.pd})
	require.NoError(t, err)
	defer db.Close(t.Context())      //nolint:errcheck // the client writes nothing
	for n := range len(export) - 1 { // a dump is complete without its last line break
		if testing.Short() && n%37 != 0 {
			continue
		}
		input := export[:n]
		for _, bounds := range []dump.LoadOptions{{}, {All: true}, {Range: tikvx.PrefixRange([]byte("user/"))}} {
			bounds.Replace = true
			_, err := dump.Load(t.Context(), db, io.MultiReader(strings.NewReader(input)), bounds)
			require.Error(t, err, input)
		}
	}

	var failed []string
	for _, path := range f.files("*.gz") {
		intact, err := os.ReadFile(path)
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(path, intact[:len(intact)-12], 0o600))
		failed = append(failed, f.expectBackup(statusFailed, filepath.Base(path)+" is damaged", "export", "--at", moment))
		require.Contains(t, f.expectBackup(1, "1 file is damaged", "status", "--verify"), filepath.Base(path))
		require.NoError(t, os.WriteFile(path, intact, 0o600))
	}
	for _, input := range failed {
		status, _, stderr := callWith(t, input, "load", "--replace", "--yes", "--prefix", "user/", "--pd", f.pd)
		require.Equal(t, statusUsage, status, stderr)
	}
	f.expect("other\t0\nuser/2\tb\nuser/3\tc\n", "scan")
}

func TestBackupWithAMismatchFailsUnlessItIsAccepted(t *testing.T) {
	t.Parallel()
	f := newBackupFixture(t, sim.Config{})
	moment := f.record()
	remove := []string{"delete-range", "--prefix", "user/2", "--all-versions", "--yes", "--pd", f.pd}
	status, _, stderr := call(t, remove...)
	require.Equal(t, 5, status)
	require.Regexp(t, `could bring the keys back.*plain "tikvx delete-range".*--ignore-backups`, stderr)
	status, _, stderr = call(t, append(remove, "--ignore-backups")...)
	require.Zero(t, status, stderr)
	_, stop := f.start("--prefix", "user/", "--every", "10ms", "--base-every", "10ms")
	stop()
	require.Contains(t, f.expectBackup(1, "an interval has a mismatch", "status"), " mismatch\n")
	require.Empty(t, f.expectBackup(statusFailed, "--accept-mismatch", "export", "--at", moment))
	f.expectBackup(0, "exported 3 keys", "export", "--at", moment, "--accept-mismatch")
}

func TestBackupOfAllKeysSaysThatAnExportIsEarlier(t *testing.T) {
	t.Parallel()
	f := newBackupFixture(t, sim.Config{})
	_, stop := f.start("--all", "--every", "1h")
	f.expect("", "put", "r1", "a")
	moment := f.now()
	stop()
	f.expectBackup(0, "so the exported data is from .* earlier\n.*--to r.*\n.*exported 0 keys", "export", "--at", moment,
		"--accept-earlier")
	f.expectBackup(0, "^tikvx: exported 1 key ", "export")
}

func TestBackupServesMetricsAndRejectsOtherWriters(t *testing.T) {
	t.Parallel()
	f := newBackupFixture(t, sim.Config{})
	stderr, stop := f.start("--prefix", "user/", "--every", "10ms", "--metrics", "0")
	url := regexp.MustCompile(`url=(http://127\.0\.0\.1:\d+/metrics)\n`).FindStringSubmatch(stderr.String())
	require.NotNil(t, url, stderr.String())
	for text := []byte{}; !regexp.MustCompile(`\ntikvx_backup_position_age_seconds \d`).Match(text); {
		resp, err := http.Get(url[1])
		require.NoError(t, err)
		text, err = io.ReadAll(resp.Body)
		require.NoError(t, errors.Join(err, resp.Body.Close()))
		require.Contains(t, string(text), "\n# TYPE tikvx_backup_position_age_seconds gauge\n")
	}
	f.expectBackup(statusFailed, "another backup is writing.*; stop that job", "run", "--prefix", "user/", "--pd", f.pd)
	stop()
	before := f.files("*")
	f.expectBackup(statusUsage, "another source", "run", "--all", "--pd", f.pd)
	other := cluster(t, sim.Config{ClusterID: 2})
	f.expectBackup(statusUsage, "another source", "run", "--prefix", "user/", "--pd", other)
	require.Equal(t, before, f.files("*"))
}

func TestBackupMetricsHaveTheAgeOfThePosition(t *testing.T) {
	var m backupMetrics
	now := time.UnixMilli(1_800_000_000_000)
	require.Contains(t, string(m.text(now)), "\ntikvx_backup_position_age_seconds +Inf\n")
	m.progress.Store(&backup.Progress{Position: tikvx.TimestampAt(now.Add(-1500 * time.Millisecond)), Gaps: 2})
	require.Contains(t, string(m.text(now)), "\ntikvx_backup_position_age_seconds 1.5\n")
	require.Contains(t, string(m.text(now)), "\ntikvx_backup_gaps_total 2\n")
	m.progress.Store(&backup.Progress{Position: tikvx.TimestampAt(now.Add(time.Hour)), FolderGaps: 1, FolderMismatches: 3})
	for _, want := range []string{"position_ahead_seconds 3600", "folder_gaps 1", "folder_mismatches 3"} {
		require.Contains(t, string(m.text(now)), "\ntikvx_backup_"+want+"\n")
	}
}

func TestBackupLogsWhatItsWatchesWaitFor(t *testing.T) {
	var log strings.Builder
	hook := stallLog{to: slog.New(slog.NewTextHandler(&log, nil))}
	for _, waiting := range []string{"", waitsForCaller, "a lock", "a store"} {
		hook.OnWatchProgress(t.Context(), tikvx.WatchProgress{Lag: 16 * time.Second, Waiting: waiting})
	}
	require.Regexp(t, `^[^\n]* level=WARN .* behind=16s waiting="a lock"\n$`, log.String())
	hook.quietUntil = time.Time{}
	hook.OnWatchProgress(t.Context(), tikvx.WatchProgress{NeededBuffer: 99 << 20})
	require.Contains(t, log.String(), "needed_buffer_mib=100")
}

func TestBackupRejectsBadInput(t *testing.T) {
	t.Parallel()
	f, raw := newBackupFixture(t, sim.Config{}), cli{t: t, pd: cluster(t, sim.Config{RawKeys: true})}
	raw.expect("", "put", "--raw", "k", "v")
	notes := filepath.Join(t.TempDir(), "notes")
	require.NoError(t, os.WriteFile(notes, nil, 0o600))
	paths := strings.NewReplacer("NEW", f.dir, "FOREIGN", filepath.Dir(notes), "FILE", notes, "PD", f.pd, "RAW", raw.pd)
	for line, want := range map[string]string{
		"restore FOREIGN":                       `no cluster is named`,
		"restore FOREIGN --pd PD":               `not a backup`,
		"restore FOREIGN --pd PD -o -":          `--output needs a file`,
		"changes FOREIGN":                       `not a backup`,
		"changes FOREIGN --since 1h --until 2h": `--until is before --since`,
		"run NEW --all --pd PD --existing":      `an existing backup is required; .* is mounted; .* without --existing`,
		"run --all":                             `usage: tikvx backup run DIR`,
		"run NEW --pd PD":                       `no range is named`,
		"run NEW --all":                         `no cluster is named`,
		"run NEW --prefix= --pd PD":             `no range is named`,
		"run NEW --from a --to a --pd PD":       `the range is empty`,
		"run NEW --all --pd PD --every 0":       `--every must be positive`,
		"run NEW --all --pd PD --keep -1h":      `--keep must be positive`,
		"run NEW --all --pd PD --buffer 0":      `--buffer must be positive`,
		"run NEW --all --pd PD --max-lag 40s":   `--max-lag must be at least twice --every`,
		"run NEW --all --pd PD --metrics web":   `--metrics must be a port or host:port`,
		"run NEW --all --pd RAW":                `raw keys have no continuous backup`,
		"run NEW --all --pd RAW --raw":          `raw keys have no continuous backup`,
		"run FOREIGN --all --pd PD":             `not a backup`,
		"run FILE --all --pd PD":                `is not a folder`,
		"status NEW":                            regexp.QuoteMeta(f.dir) + `.*; check the folder's path`,
		"status FOREIGN":                        `not a backup`,
		"status FOREIGN --max-age soon":         `--max-age: not a valid time`,
		"export FOREIGN":                        `not a backup`,
		"export FOREIGN --at=":                  `--at is empty`,
		"export FOREIGN --prefix=":              `no range is named`,
		"export FOREIGN --at 30000d":            `--at: the time must be after the start of 1970`,
	} {
		args := []string{"backup"}
		for word := range strings.FieldsSeq(line) {
			args = append(args, paths.Replace(word))
		}
		status, out, stderr := call(t, args...)
		require.Equal(t, statusUsage, status, fmt.Sprint(line, ": ", stderr))
		require.Empty(t, out, line)
		require.Regexp(t, "^tikvx: .*"+want+".*\n$", stderr, line)
	}
	require.NoDirExists(t, f.dir)
	requireDirectory(t, notes, map[string]string{"notes": ""})
}

func TestBackupOfAnotherKeyspaceIsRejected(t *testing.T) {
	t.Parallel()
	f := newBackupFixture(t, sim.Config{API: sim.APIV2})
	_, stop := f.start("--all", "--keyspace", "DEFAULT")
	stop()
	for _, subcommand := range []string{"export", "status", "changes"} {
		require.Empty(t, f.expectBackup(statusUsage, `does not match .*\(DEFAULT\)`, subcommand, "--keyspace", "shop"))
		f.expectBackup(0, "^tikvx: [^-]", subcommand, "--keyspace", "DEFAULT")
	}
}
