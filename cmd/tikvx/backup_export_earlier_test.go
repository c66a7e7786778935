package main

import (
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app/backup"
)

func TestRestoreOfAllKeysKeepsEarlierCommits(t *testing.T) {
	t.Parallel()
	f := newBackupFixture(t, sim.Config{})
	_, stop := f.start("--all", "--every", "1h")
	f.expect("", "put", "user/2", "good")
	good := f.now()
	f.expect("", "put", "user/1", "bug")
	restore := []string{"--at", good, "--yes", "--pd", f.pd}
	f.expectBackup(statusUsage, "this point in time yet: .* wait .* try again", "restore", restore...)
	stop()
	f.expectBackup(0, "at timestamp "+good, "restore", restore...)
	f.expect("user/2\tgood\n", "scan")
}

func TestBackupOfAllKeysNamesTheFlagsOfAnExactRestore(t *testing.T) {
	t.Parallel()
	f := newBackupFixture(t, sim.Config{})
	f.expect("", "put", "room/1", "free")
	f.expect("", "put", "user/1", "ada")
	_, stop := f.start("--all", "--every", "1h")
	f.expect("", "put", "order/1", "paid")
	good := f.now()
	f.expect("", "put", "user/1", "bug")
	stop()
	advice := func(first, second string) string {
		return `begin with "r".*\n.* with --at ` + good + " " + first + ", and again with --at " + good + " " + second + "\n"
	}
	require.Empty(t, f.expectBackup(2, "--accept-earlier", "export", "--at", good))
	f.expectBackup(2, "--accept-earlier", "restore", "--at", good, "--yes", "--pd", f.pd)
	const accept = "--accept-earlier"
	require.NotContains(t, f.expectBackup(0, advice("--to r", "--from s"), "export", accept, "--at", good), "order/1")
	f.expectBackup(0, advice("--to r", "--from s"), "restore", accept, "--at", good, "--dry-run", "--pd", f.pd)
	f.expectBackup(0, advice("--from 'a b' --to r", "--key-format hex --from 73 --to 7401"),
		"export", accept, "--at", good, "--from", "a b", "--to", "t\x01")
	f.expectBackup(0, good+" --to 72\n", "export", accept, "--at", good, "--key-format", "hex", "--to", "73")
	f.expectBackup(0, "^tikvx: the backup did not record every commit.*\ntikvx: exported",
		"export", accept, "--at", good, "--prefix", "room/")
	for _, part := range []string{"--to=r", "--from=s"} {
		f.expectBackup(0, "at timestamp "+good, "restore", "--at", good, part, "--yes", "--pd", f.pd)
	}
	f.expect("order/1\tpaid\nroom/1\tfree\nuser/1\tada\n", "scan")
}

func TestBackupRefusalOfAnEarlierTimeNamesTheSameFlags(t *testing.T) {
	t.Parallel()
	f := newBackupFixture(t, sim.Config{})
	_, stop := f.start("--all")
	stop()
	s, err := backup.Inspect(t.Context(), os.DirFS(f.dir), backup.InspectOptions{})
	require.NoError(t, err)
	end := tikvx.TimestampAt(s.Position.Time().Add(time.Hour))
	first := fmt.Appendf(nil, `{"tikvx_changes":1,"job":%q,"after":"%d","through":"%d","exact":false,`+
		`"from":"r","to":"s","every_ms":30000}`+"\n", s.Job, s.Position, end)
	var segment bytes.Buffer
	z := gzip.NewWriter(&segment)
	fmt.Fprintf(z, `%s{"tikvx_changes_end":true,"count":0,"checksum":"sha256:%x"}`+"\n", first, sha256.Sum256(first))
	require.NoError(t, z.Close())
	name := fmt.Sprintf("changes-%020d-%020d.jsonl.gz", s.Position, end)
	require.NoError(t, os.WriteFile(filepath.Join(f.dir, name), segment.Bytes(), 0o600))

	at := fmt.Sprintf("%d", end-1)
	advice := "--accept-earlier; .* with --at " + at + " --to r, and again with --at " + at + ` --from s \(see`
	f.expectBackup(2, advice, "export", "--at", at)
	f.expectBackup(2, advice, "restore", "--at", at, "--dry-run", "--pd", f.pd)
	f.expectBackup(2, `--accept-earlier \(see`, "export", "--at", at, "--prefix", "room/")
	for _, part := range []string{"--to=r", "--from=s"} {
		f.expectBackup(0, "at timestamp "+at, "export", "--at", at, part)
	}
}
