package main

import (
	"fmt"
	"testing"
	"time"

	"github.com/tikvx/tikvx"
)

func TestBackupStatusSkipsOnlyAReplacedJob(t *testing.T) {
	// A job has run between two times, in minutes before now.
	type job struct{ cluster, from, through int }
	dead, now := job{1, 100, 60}, time.Now()
	ago := func(minutes int) tikvx.Timestamp {
		return tikvx.TimestampAt(now.Add(-time.Duration(minutes) * time.Minute))
	}
	for name, c := range map[string]struct {
		jobs       []job
		isReplaced bool
	}{
		"same cluster":                 {[]job{dead, {1, 90, 0}}, true},
		"rebuilt cluster":              {[]job{dead, {2, 50, 0}}, true},
		"short handover":               {[]job{dead, {2, 62, 0}}, true},
		"concurrent cluster":           {[]job{dead, {2, 63, 0}}, false},
		"concurrent cluster's new job": {[]job{dead, {2, 90, 30}, {2, 20, 0}}, false},
		"both clusters live":           {[]job{dead, {2, 90, 1}, {1, 50, 0}}, true},
		"return to an earlier cluster": {[]job{dead, {2, 200, 100}, {2, 60, 0}}, true},
	} {
		t.Run(name, func(t *testing.T) {
			backend, unread := serveBucket(t), make([]byte, 100)
			for i, j := range c.jobs {
				putNote(t, backend, fmt.Sprint(i), ago(j.from), fmt.Sprintf(`"cluster":"%d"`, j.cluster))
				putObject(t, backend, fmt.Sprintf("%d/base-%020d.jsonl.gz", i, ago(j.from)), unread)
				putObject(t, backend, fmt.Sprintf("%d/changes-%020d-%020d.jsonl.gz", i, ago(j.from), ago(j.through)), unread)
			}
			status, message := statusBadBackup, "meta/0: .*exceeds --max-age.*to retire this job"
			if c.isReplaced {
				status, message = 0, ""
			}
			backupFixture{cli{t: t}, copyURL}.expectBackup(status, message, "status", "--max-age", "20m")
		})
	}
}
