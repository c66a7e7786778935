package main

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/johannesboyne/gofakes3"
	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/tests/support/s3env"
)

func TestBackupCopyReportsRetries(t *testing.T) {
	service := gofakes3.New(serveBucket(t)).Server()
	var throttled sync.Map
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.Contains(r.URL.Path, "/base-") {
			if _, isRetry := throttled.LoadOrStore(r.Method, true); !isRetry {
				w.WriteHeader(http.StatusTooManyRequests)
				return
			}
		}
		service.ServeHTTP(w, r)
	}))
	defer server.Close()
	require.NoError(t, s3env.Isolate(server.Listener.Addr().String()))
	f, copied := newBackupFixture(t, sim.Config{}), backupFixture{cli{t: t}, copyURL}
	f.expect("", "put", "user/1", "a")
	log, stop := f.start("--prefix", "user/", "--copy-to", copyURL)
	stop()
	require.Regexp(t, "be retried.*put .*status 429", log.String())
	require.Contains(t, copied.expectBackup(0, "get .*status 429.*retrying for up to 5m", "export"), "user/1")
}

// The bucket lists its objects, and fails every download.
func TestBackupStatusGivesUpOnAFailingBucket(t *testing.T) {
	const notes = 100
	backend := serveBucket(t)
	for i := range notes {
		name := fmt.Sprintf("meta/a/backup-%020d.json", i+1)
		_, err := backend.PutObject("bucket", name, map[string]string{}, strings.NewReader("{}"), 2, nil)
		require.NoError(t, err)
	}
	service := gofakes3.New(backend).Server()
	for _, code := range []int{http.StatusInternalServerError, http.StatusServiceUnavailable} {
		if testing.Short() && code != http.StatusInternalServerError {
			continue
		}
		var downloads atomic.Int64
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if strings.HasSuffix(r.URL.Path, ".json") {
				downloads.Add(1)
				w.WriteHeader(code)
				return
			}
			service.ServeHTTP(w, r)
		}))
		t.Cleanup(server.Close)
		require.NoError(t, s3env.Isolate(server.Listener.Addr().String()))
		status, _, stderr := call(t, "backup", "status", copyURL)
		require.NotZero(t, status)
		require.Contains(t, stderr, fmt.Sprint("status ", code))
		require.Less(t, int(downloads.Load()), notes)
	}
}

func TestBackupBeginsNoJobAtAURL(t *testing.T) {
	f := newBackupFixture(t, sim.Config{})
	t.Chdir(t.TempDir())
	for _, url := range []string{"gs://bucket/meta", "S3A://bucket", "file:///meta", "https://key:hidden@host/meta"} {
		for _, args := range [][]string{{"run", url, "--all", "--pd", f.pd}, {"status", url}, {"export", url}} {
			status, _, stderr := call(t, append([]string{"backup"}, args...)...)
			require.Equal(t, statusUsage, status)
			require.Contains(t, stderr, copyURLForm)
			require.NotContains(t, stderr, "hidden")
		}
	}
	created, err := os.ReadDir(".")
	require.NoError(t, err)
	require.Empty(t, created)
	if runtime.GOOS == "windows" { // its names have no colons
		return
	}
	f.dir = "./gs://bucket/meta"
	_, stop := f.start("--prefix", "user/")
	stop()
	f.dir = "gs://bucket/meta"
	f.expectBackup(0, "", "status")
	f.expectBackup(statusUsage, "(?s)is a folder on this host.*use a new folder", "run", "--all", "--pd", f.pd)
}
