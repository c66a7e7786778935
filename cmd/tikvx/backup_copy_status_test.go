package main

import (
	"fmt"
	"path"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/johannesboyne/gofakes3"
	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app/backup"
)

func TestBackupCopyResumesAfterAnEmptyObject(t *testing.T) {
	backend := serveBucket(t)
	f, copied := newBackupFixture(t, sim.Config{}), backupFixture{cli{t: t}, copyURL}
	flags := []string{"--prefix", "user/", "--every", "100ms", "--copy-to", copyURL}
	f.expect("", "put", "user/1", "a")
	_, stop := f.start(flags...)
	stop()
	list, err := backend.ListBucket("bucket", nil, gofakes3.ListBucketPage{})
	require.NoError(t, err)
	job, _ := path.Split(list.Contents[0].Key)
	base := filepath.Base(f.files("base-*.gz")[0])
	_, err = backend.PutObject("bucket", job+base, map[string]string{}, strings.NewReader(""), 0, nil)
	require.NoError(t, err)
	out := copied.expectBackup(statusBadBackup, "nothing that can be restored", "status")
	require.Contains(t, out, base+" is damaged: its object is too short")

	log, stop := f.start(flags...)
	require.Eventually(t, func() bool {
		return strings.Contains(log.String(), "the copy has a gap")
	}, time.Minute, 20*time.Millisecond)
	stop()
	at := regexp.MustCompile(`(\d+) +ok\n`).FindStringSubmatch(copied.expectBackup(statusBadBackup, "gap: ", "status"))
	require.Equal(t, f.expectBackup(0, "", "export"), copied.expectBackup(0, "", "export", "--at", at[1]))
}

func TestBackupNamesItsKeyspace(t *testing.T) {
	backend, copied := serveBucket(t), backupFixture{cli{t: t}, copyURL}
	at := uint64(tikvx.TimestampAt(time.Now().Add(-time.Minute)))
	for job, name := range map[string]string{"a": "bakery", "b": "dairy"} {
		note := fmt.Sprintf(`{"tikvx_backup":1,"job":%q,"cluster":"1","keyspace":7,"keyspace_name":%q,"from":"user/",`+
			`"to":"user0","keep_ms":1,"every_ms":1,"base_every_ms":86400000,"barrier":"backup-b","timestamp":"%d",`+
			`"written":"2026-01-01T00:00:00Z"}`, job, name, at)
		for _, format := range []string{"meta/%s/backup-%020d.json", "meta/%s/base-%020d.jsonl.gz"} { // no base is read
			key := fmt.Sprintf(format, job, at)
			_, err := backend.PutObject("bucket", key, map[string]string{}, strings.NewReader(note), int64(len(note)), nil)
			require.NoError(t, err)
		}
	}
	for _, name := range []string{"bakery", "dairy"} {
		require.Contains(t, copied.expectBackup(0, "the keyspace "+name, "status", "--json"), `"keyspace_name":"`+name)
		copied.expectBackup(statusUsage, `URLs: .*\([^(]*keyspace `+name+`, [^(]*user/`, "export")
	}
	// The two keyspaces have the same ID, but neither job replaces the other.
	copied.expectBackup(statusBadBackup, "exceeds --max-age.*exceeds --max-age", "status", "--max-age", "1ms")
}

func TestBackupStatusJudgesACopyFromItsHorizonOn(t *testing.T) {
	now := time.Now()
	end := tikvx.TimestampAt(now.Add(-time.Hour))
	s := backupStatus{now: now, Status: backup.Status{
		Position: tikvx.TimestampAt(now), Horizon: end, Gaps: []backup.Span{{Before: end}},
		Intervals: []backup.Interval{{Through: end - 1, Mismatch: true}},
	}}
	require.Empty(t, s.problems(1))
	s.Horizon--
	require.Len(t, s.problems(1), 2)
}
