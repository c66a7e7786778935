package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"testing"
	"time"

	"filippo.io/age"
	"github.com/johannesboyne/gofakes3/backend/s3mem"
	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
)

func putObject(t *testing.T, backend *s3mem.Backend, name string, data []byte) {
	_, err := backend.PutObject("bucket", "meta/"+name, map[string]string{}, bytes.NewReader(data), int64(len(data)), nil)
	require.NoError(t, err)
}

// putNote uploads the note of a base. members are JSON members, and include the cluster.
func putNote(t *testing.T, backend *s3mem.Backend, job string, at tikvx.Timestamp, members string) {
	putObject(t, backend, fmt.Sprintf("%s/backup-%020d.json", job, at), fmt.Appendf(nil,
		`{"tikvx_backup":1,"job":%q,%s,"from":"","to":"","keep_ms":86400000,"every_ms":1,"base_every_ms":86400000,`+
			`"barrier":"backup-b","timestamp":"%d","written":"2026-01-01T00:00:00Z"}`, job, members, at))
}

func TestBackupStatusKnowsTheSizeOfAnEncryptedBase(t *testing.T) {
	backend, copied, at := serveBucket(t), backupFixture{cli{t: t}, copyURL}, tikvx.TimestampAt(time.Now())
	key, _ := newAgeKey(t)
	hybridKey, err := age.GenerateHybridIdentity()
	require.NoError(t, err)
	classic, hybrid := key.Recipient(), hybridKey.Recipient()
	for _, c := range []struct {
		size  int
		noted []string
		used  []age.Recipient
	}{
		{300, []string{classic.String()}, []age.Recipient{classic}},
		{64 << 10, []string{classic.String(), classic.String()}, []age.Recipient{classic, classic}},
		{64<<10 + 1, []string{hybrid.String()}, []age.Recipient{hybrid}},
		{300, []string{classic.String(), classic.String()}, []age.Recipient{classic}},
	} {
		var object bytes.Buffer
		plain, err := age.Encrypt(&object, c.used...)
		require.NoError(t, err)
		_, err = plain.Write(make([]byte, c.size))
		require.NoError(t, err)
		require.NoError(t, plain.Close())
		noted, err := json.Marshal(c.noted)
		require.NoError(t, err)
		putNote(t, backend, "a", at, fmt.Sprintf(`"cluster":"1","bytes":%d,"recipients":%s`, c.size, noted))
		base := fmt.Sprintf("a/base-%020d.jsonl.gz.age", at)
		putObject(t, backend, base, object.Bytes())
		copied.expectBackup(0, "", "status")
		for _, lost := range []int{1, 100} {
			putObject(t, backend, base, object.Bytes()[:object.Len()-lost])
			require.Contains(t, copied.expectBackup(statusBadBackup, "damaged", "status"), "its object is too short")
		}
	}
}
