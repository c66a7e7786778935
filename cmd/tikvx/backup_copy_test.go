package main

import (
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"fmt"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"filippo.io/age"
	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"
	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app/backup"
	"github.com/tikvx/tikvx/tests/support/s3env"
)

const copyURL = "s3://bucket/meta"

// serveBucket starts a service with the bucket of copyURL, and confines the SDK to it.
func serveBucket(t *testing.T) *s3mem.Backend {
	backend := s3mem.New()
	require.NoError(t, backend.CreateBucket("bucket"))
	server := httptest.NewServer(gofakes3.New(backend).Server())
	t.Cleanup(server.Close)
	require.NoError(t, s3env.Isolate(server.Listener.Addr().String()))
	return backend
}

// newAgeKey returns a key, and its file as an editor on Windows saves it.
func newAgeKey(t *testing.T) (key *age.X25519Identity, path string) {
	//lint:ignore SA1019 existing backups have classic keys
	key, err := age.GenerateX25519Identity()
	require.NoError(t, err)
	path = filepath.Join(t.TempDir(), "key.txt")
	require.NoError(t, os.WriteFile(path, []byte("\uFEFF# a comment\r\n"+key.String()+"\r\n"), 0o600))
	return key, path
}

func TestBackupCopyRestoresAfterTheHostIsLost(t *testing.T) {
	serveBucket(t)
	key, keyFile := newAgeKey(t)
	_, wrongFile := newAgeKey(t)
	flags := []string{"--prefix", "user/", "--every", "1h", "--copy-to", copyURL, "--encrypt-to", key.Recipient().String()}
	lost, copied := newBackupFixture(t, sim.Config{}), backupFixture{cli{t: t}, copyURL}
	lost.expect("", "put", "user/1", "a")
	_, stop := lost.start(flags...)
	lost.expect("", "put", "user/2", "b")
	stop()
	require.Equal(t, lost.expectBackup(0, "", "export"), copied.expectBackup(0, "", "export", "--identity", keyFile))
	require.Contains(t, copied.expectBackup(0, "", "changes", "--identity", keyFile), "put\tuser/2\tb")
	copied.expectBackup(0, "contents were not checked", "status", "--max-age", "1h")
	copied.expectBackup(statusBadBackup, copyURL+"/.*exceeds --max-age", "status", "--max-age", "1ms")
	copied.expectBackup(0, "^$", "status", "--verify", "--identity", keyFile)
	copied.expectBackup(statusUsage, "the secret key to --identity", "status", "--verify")
	copied.expectBackup(statusUsage, "the secret key to --identity", "export", "--identity", wrongFile)
	require.NoError(t, os.RemoveAll(lost.dir))

	rebuilt, between := newBackupFixture(t, sim.Config{}), time.Now()
	rebuilt.expectBackup(statusUsage, "add --encrypt-to", "run", "--all", "--copy-to", copyURL, "--pd", rebuilt.pd)
	require.Eventually(t, func() bool { // the new cluster's clock is a second behind
		return timestampOf(t, rebuilt.now()).Time().After(between)
	}, time.Minute, 50*time.Millisecond)
	log, stop := rebuilt.start(flags...)
	stop()
	require.Contains(t, log.String(), "the backup of another job")
	out := copied.expectBackup(0, "", "status", "--max-age", formatMoment(tikvx.TimestampAt(between)))
	jobs := regexp.MustCompile(`(?s)copy +(\S+).*its keys +1\n.*copy +(\S+).*its keys +0\n`).FindStringSubmatch(out)
	require.NotNil(t, jobs, out)
	require.Equal(t, 2, strings.Count(copied.expectBackup(0, "", "status", "--json"), `{"url":"`+copyURL))
	restore := []string{"--identity", keyFile, "--yes", "--pd", rebuilt.pd}
	copied.expectBackup(statusUsage, "URLs: "+jobs[1]+".*1 key.*"+jobs[2]+".*0 keys", "restore", restore...)
	copied.dir = jobs[1]
	copied.expectBackup(0, "backup "+filepath.Base(jobs[1]), "restore", restore...)
	rebuilt.expect("user/1\ta\nuser/2\tb\n", "scan")
}

func TestBackupCopyStatusJudgesALiveJobWithoutAValidNote(t *testing.T) {
	backend, now := serveBucket(t), uint64(tikvx.TimestampAt(time.Now()))
	note := fmt.Sprintf(`{"tikvx_backup":1,"job":"b","cluster":"1","from":"","to":"","keep_ms":1,"every_ms":1,`+
		`"base_every_ms":86400000,"barrier":"backup-b","timestamp":"%d","written":"2026-01-01T00:00:00Z"}`, now)
	for name, text := range map[string]string{
		fmt.Sprintf("meta/a/backup-%020d.json", now-1): "damaged",
		fmt.Sprintf("meta/b/backup-%020d.json", now):   note,
		fmt.Sprintf("meta/b/base-%020d.jsonl.gz", now): strings.Repeat("not read", 20),
	} {
		_, err := backend.PutObject("bucket", name, map[string]string{}, strings.NewReader(text), int64(len(text)), nil)
		require.NoError(t, err)
	}
	backupFixture{cli{t: t}, copyURL + "/b"}.expectBackup(0, "", "status", "--max-age", "1h")
	backupFixture{cli{t: t}, copyURL}.expectBackup(statusBadBackup, "/a has no valid metadata file",
		"status", "--max-age", "1h")
}

func TestBackupReadersNeedAChoiceBetweenTwoHistories(t *testing.T) {
	const stored, position = "../../app/backup/testdata/version1", 463267600531456000
	f := backupFixture{cli{t: t}, t.TempDir()}
	require.NoError(t, os.CopyFS(f.dir, os.DirFS(stored)))
	addSegment := func(through uint64, value string) string {
		text := fmt.Appendf(nil, `{"tikvx_changes":1,"job":"a46dcaipbstxupwx","after":"%d","through":"%d","exact":true}
{"key":"k","value":%q,"timestamp":"%d"}
`, uint64(position), through, value, uint64(position+1))
		var file bytes.Buffer
		z := gzip.NewWriter(&file)
		fmt.Fprintf(z, `%s{"tikvx_changes_end":true,"count":1,"checksum":"sha256:%x"}`+"\n", text, sha256.Sum256(text))
		require.NoError(t, z.Close())
		name := fmt.Sprintf("changes-%020d-%020d.jsonl.gz", uint64(position), through)
		require.NoError(t, os.WriteFile(filepath.Join(f.dir, name), file.Bytes(), 0o600))
		return name
	}
	first, second := addSegment(position+5, "noon"), addSegment(position+9, "morning")
	f.expectBackup(statusBadBackup, "(?s)overlap: .*they disagree.*two histories", "status", "--verify")
	for command, flag := range map[string]string{"export": "--at=", "changes": "--until="} {
		moment := fmt.Sprint(flag, uint64(position+2))
		f.expectBackup(statusUsage, first+".*"+second+".*--without-history", command, moment)
		f.expectBackup(statusUsage, "--without-history must be the file", command, moment, "--without-history=noon")
		args := []string{moment, "--without-history"}
		if command == "changes" { // the fixture has a gap before its position
			args = append([]string{fmt.Sprint("--since=", uint64(position))}, args...)
		}
		require.Contains(t, f.expectBackup(0, "", command, append(args, second)...), "noon")
		require.Contains(t, f.expectBackup(0, "", command, append(args, first)...), "morning")
	}
}

func timestampOf(t *testing.T, text string) tikvx.Timestamp {
	p, err := parsePastTime("--at", text)
	require.NoError(t, err)
	return p.ts
}

func TestBackupCopyRejectsBadInput(t *testing.T) {
	serveBucket(t)
	key, _ := newAgeKey(t)
	secret, f := key.String(), newBackupFixture(t, sim.Config{})
	cutKey := filepath.Join(t.TempDir(), "key.txt")
	require.NoError(t, os.WriteFile(cutKey, []byte(secret[1:]), 0o600))
	start := "run " + f.dir + " --all --pd " + f.pd
	for line, want := range map[string]string{
		"run " + copyURL + " --all":                                "DIR must be a local folder",
		start + " --copy-keep 1d":                                  "need --copy-to",
		start + " --copy-to bucket/meta":                           "must have the form s3://",
		start + " --copy-to s3://id:" + secret + "@bucket":         "no valid bucket name",
		start + " --copy-to s3://absent":                           "NoSuchBucket",
		start + " --copy-to s3://bucket --copy-keep 0":             "must be positive",
		start + " --copy-to s3://bucket --encrypt-to=":             "must be one public age key",
		start + " --copy-to s3://bucket --encrypt-to age1mistyped": "must be one public age key",
		start + " --copy-to s3://bucket --encrypt-to " + secret:    "got a secret key",
		"status s3://bucket/empty":                                 "contains no backup",
		"export s3://bucket --identity " + secret:                  "not the key itself",
		"export s3://bucket --identity " + cutKey:                  "must be a file of secret keys",
		"export s3://bucket --identity " + cutKey + ".absent":      "--identity: open",
		"export . --identity " + cutKey:                            "only for a URL",
	} {
		status, _, stderr := call(t, strings.Fields("backup "+line)...)
		require.NotZero(t, status, line)
		require.Contains(t, stderr, want, line)
		require.NotContains(t, stderr, secret[len(secretKeyPrefix):])
		require.NoDirExists(t, f.dir)
	}
}

func TestBackupCopyMetrics(t *testing.T) {
	now := time.UnixMilli(1_000_000)
	require.NotContains(t, string(new(backupMetrics).text(now)), "copy")
	m := backupMetrics{hasCopy: true}
	m.progress.Store(&backup.Progress{CopyPosition: tikvx.TimestampAt(now.Add(-time.Minute)), CopyGaps: 2})
	require.Contains(t, string(m.text(now)), "\ntikvx_backup_copy_gaps 2\n")
	require.Contains(t, string(m.text(now)), "\ntikvx_backup_copy_position_age_seconds 60\n")
	require.Contains(t, string(m.text(now)), "\ntikvx_backup_copy_base_age_seconds +Inf\n")
}

func TestIdentityFileMayHaveAnyLineEnding(t *testing.T) {
	//lint:ignore SA1019 existing backups have classic keys
	identity, err := age.GenerateX25519Identity()
	require.NoError(t, err)
	var text string
	for i, end := range []string{"\r", "\r\n", "\n"} {
		text += "# created today" + end + identity.String() + end
		path := filepath.Join(t.TempDir(), "keys.txt")
		require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
		identities, err := readIdentities(path)
		require.NoError(t, err)
		require.Len(t, identities, i+1)
	}
}
