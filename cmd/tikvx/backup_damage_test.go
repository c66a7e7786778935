package main

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"filippo.io/age"
	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
)

// The stored folder has a base at storedBase, which an older base and its segments also restore.
const storedFolder, storedBase = "../../app/backup/testdata/version1", "463267593715712000"

func copyStoredFolder(t *testing.T) backupFixture {
	f := backupFixture{cli{t: t}, t.TempDir()}
	require.NoError(t, os.CopyFS(f.dir, os.DirFS(storedFolder)))
	return f
}

func contentOf(t *testing.T, path string) []byte {
	content, err := os.ReadFile(path)
	require.NoError(t, err)
	return content
}

func TestBackupExportNamesTheBaseThatItSkipped(t *testing.T) {
	t.Parallel()
	f := copyStoredFolder(t)
	want := f.expectBackup(0, "^tikvx: exported", "export", "--at", storedBase)
	base := f.files("base-*" + storedBase + "*")[0]
	content := contentOf(t, base)
	content[len(content)-30] ^= 4
	require.NoError(t, os.WriteFile(base, content, 0o600))
	warning := "^tikvx: warning: " + filepath.Base(base) + " is damaged: [^\n]*\ntikvx: (exported|source)"
	require.Equal(t, want, f.expectBackup(0, warning, "export", "--at", storedBase))
	f.expectBackup(0, warning, "restore", "--at", storedBase, "--dry-run", "--pd", cluster(t, sim.Config{}))
}

func TestBackupRestoresAfterAChangeOfKeys(t *testing.T) {
	backend, f, copied := serveBucket(t), copyStoredFolder(t), backupFixture{cli{t: t}, copyURL}
	oldKey, oldFile := newAgeKey(t)
	newKey, newFile := newAgeKey(t)
	require.NoError(t, os.WriteFile(newFile, []byte("  # pasted\n\ufeff\t"+newKey.String()+" \n \n"), 0o600))
	putObject(t, backend, "backup.json", contentOf(t, filepath.Join(f.dir, "backup.json")))
	for _, path := range f.files("*.gz") {
		key := newKey
		if strings.HasPrefix(filepath.Base(path), "base-") {
			key = oldKey
		}
		var object bytes.Buffer
		plain, err := age.Encrypt(&object, key.Recipient())
		require.NoError(t, err)
		_, err = plain.Write(contentOf(t, path))
		require.NoError(t, err)
		require.NoError(t, plain.Close())
		putObject(t, backend, filepath.Base(path)+".age", object.Bytes())
	}
	const at = "--at=463267587975020546"
	require.Equal(t, f.expectBackup(0, "", "export", at),
		copied.expectBackup(0, "^tikvx: exported", "export", at, "--identity", oldFile, "--identity", newFile))
	copied.expectBackup(statusUsage, `no given key decrypts base-\d+\.jsonl\.gz\.age; .* --identity`,
		"export", at, "--identity", newFile)
	copied.expectBackup(statusUsage, "--identity: read ", "export", at, "--identity", f.dir)
}

func TestBackupNamesTheMetadataThatBlocksExports(t *testing.T) {
	backend, f, copied := serveBucket(t), copyStoredFolder(t), backupFixture{cli{t: t}, copyURL}
	identity := filepath.Join(f.dir, "backup.json")
	altered := bytes.Replace(contentOf(t, identity), []byte(`"from":"`), []byte(`"from":"!`), 1)
	require.NoError(t, os.WriteFile(identity, altered, 0o600))
	putObject(t, backend, "a/backup-00"+storedBase+".json", altered)
	base := f.files("base-*" + storedBase + "*")[0]
	putObject(t, backend, "a/"+filepath.Base(base), contentOf(t, base))
	for command, status := range map[string]int{"status": statusBadBackup, "export": statusFailed} {
		f.expectBackup(status, "backup.json is damaged: its key range .*write it again", command)
		copied.expectBackup(status, storedBase+".json is damaged: its key range .*remove it", command)
	}

	// Removing the only note must lead to the next step.
	_, err := backend.DeleteObject("bucket", "meta/a/backup-00"+storedBase+".json")
	require.NoError(t, err)
	copied.expectBackup(statusBadBackup, "no valid metadata file.*write a backup.json", "status")
	copied.expectBackup(statusUsage, "write a backup.json", "export")
	putObject(t, backend, "a/backup.json", contentOf(t, filepath.Join(storedFolder, "backup.json")))
	copied.expectBackup(0, "^tikvx: exported", "export")
}

func TestBackupResumesWithANoteInPlaceOfItsIdentity(t *testing.T) {
	t.Parallel()
	const remedy = `copy the newest backup-\*\.json to backup\.json`
	f := newBackupFixture(t, sim.Config{})
	_, stop := f.start("--all")
	stop()
	identity := filepath.Join(f.dir, "backup.json")
	require.NoError(t, os.WriteFile(identity, []byte("{"), 0o600))
	f.expectBackup(statusFailed, remedy, "run", "--all", "--pd", f.pd)
	require.NoError(t, os.Remove(identity))
	f.expectBackup(statusUsage, remedy, "run", "--all", "--pd", f.pd)
	require.NoError(t, os.WriteFile(identity, contentOf(t, f.files("backup-*.json")[0]), 0o600))
	_, stop = f.start("--all", "--every", "100ms", "--base-every", "100ms")
	stop()
	f.expectBackup(0, "", "status", "--verify")
}
