package main

import (
	"bufio"
	"bytes"
	"context"
	"io"
	"net"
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
	"github.com/tikvx/tikvx/tests/support/certs"
)

// lockedBuffer is a buffer that is safe for concurrent use.
type lockedBuffer struct {
	mu  sync.Mutex
	buf bytes.Buffer
}

func (b *lockedBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.buf.Write(p)
}

func (b *lockedBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.buf.String()
}

// serveInProcess runs "serve" on a free port until stop is called or the test ends. It returns PD's address.
func serveInProcess(t *testing.T, flags ...string) (pd string, stderr *lockedBuffer, stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	endpoint, out := io.Pipe()
	stderr, ended := &lockedBuffer{}, make(chan int, 1)
	go func() {
		ended <- run(ctx, append([]string{"serve", "--listen", "127.0.0.1:0"}, flags...), streams{out: out, stderr: stderr})
		_ = out.Close()
	}()
	stop = sync.OnceFunc(func() {
		cancel()
		require.Zero(t, <-ended, stderr.String())
	})
	t.Cleanup(stop)
	pd, err := bufio.NewReader(endpoint).ReadString('\n')
	require.NoError(t, err, stderr.String())
	return strings.TrimSpace(pd), stderr, stop
}

func TestServeLoadsItsDataAndDemandsClientCertificates(t *testing.T) {
	t.Parallel()
	authority, files, rows := certs.New(t), certs.In(t.TempDir()), filepath.Join(t.TempDir(), "rows")
	authority.WriteCA(files)
	authority.WritePair(files)
	require.NoError(t, os.WriteFile(rows, []byte(`{"key":"k","value":"v"}`), 0o600))
	pd, _, _ := serveInProcess(t, "--tls-cert", files.Cert, "--tls-key", files.Key, "--tls-ca", files.CA, "--load", rows)
	status, out, stderr := call(t, "get", "k", "--pd", pd, "--ca", files.CA, "--cert", files.Cert, "--key", files.Key)
	require.Zero(t, status, stderr)
	require.Equal(t, "v", out)
	status, _, _ = call(t, "get", "k", "--pd", pd, "--ca", files.CA, "--timeout", "50ms")
	require.NotZero(t, status)

	pd, _, _ = serveInProcess(t, "--tls-cert", files.Cert, "--tls-key", files.Key)
	status, _, stderr = call(t, "put", "k", "v", "--pd", pd, "--ca", files.CA)
	require.Zero(t, status, stderr)
}

func TestServeHasASafeTimestampFromTheStart(t *testing.T) {
	t.Parallel()
	pd, _, _ := serveInProcess(t)
	resp, err := http.Get("http://" + pd + "/pd/api/v1/min-resolved-ts")
	require.NoError(t, err)
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	require.NoError(t, err)
	require.Regexp(t, `"min_resolved_ts":[1-9]`, string(body))
}

// No TiKV of API version 1 has both transactions and TTLs.
func TestServeRejectsWhatTiKVRejects(t *testing.T) {
	t.Parallel()
	pd, _, _ := serveInProcess(t)
	_, _, stderr := call(t, "put", "k", "v", "--raw", "--ttl", "1h", "--pd", pd)
	require.Contains(t, stderr, "ttl is not enabled")

	pd, _, _ = serveInProcess(t, "--raw")
	cli{t: t, pd: pd}.expect("", "put", "k", "v", "--raw", "--ttl", "1h")
	status, _, stderr := call(t, "put", "k", "v", "--mix-kinds", "--pd", pd)
	require.Equal(t, 5, status, stderr)
}

func TestServeHasTheGivenClusterID(t *testing.T) {
	t.Parallel()
	pd, _, _ := serveInProcess(t, "--cluster-id", "42")
	served := cli{t: t, pd: pd}
	served.expect(`{"ok":true,"cluster":"42"}`+"\n", "ping", "--json")
	served.expect("", "put", "k", "v")
	served.expect("v", "get", "k")
}

func TestServeNamesIgnoredFlags(t *testing.T) {
	t.Parallel()
	pd, stderr, stop := serveInProcess(t, "--keyspace", "app", "--timeout=1s", "--ca", "ca.pem", "--advertise=localhost")
	stop()
	require.Regexp(t, `^localhost:\d+$`, pd)
	require.Contains(t, stderr.String(), "--timeout, --keyspace ignored")
	require.Contains(t, stderr.String(), "--ca ignored: the servers use --tls-ca")
	require.NotContains(t, stderr.String(), "authentication")
}

func TestServeCollectsGarbageWithTheGivenLifetime(t *testing.T) {
	t.Parallel()
	pd, stderr, stop := serveInProcess(t, "--gc", "1h")
	db, err := tikvx.Open(t.Context(), []string{pd})
	require.NoError(t, err)
	var state tikvx.GCState
	for state.TxnSafePoint == 0 { // the first round begins at once
		state, err = db.Admin().GCState(t.Context())
		require.NoError(t, err)
	}
	require.WithinDuration(t, time.Now().Add(-time.Hour), state.TxnSafePoint.Time(), time.Minute)
	require.Zero(t, state.SafePoint, "versions stay until every client has seen the txn safe point")
	require.NoError(t, db.Close(t.Context()))
	stop()
	require.NotContains(t, stderr.String(), "GC")

	_, stderr, stop = serveInProcess(t, "--gc", "1h", "--raw")
	stop()
	require.Contains(t, stderr.String(), "--gc ignored")
}

func TestOnlyAddressesBeyondLoopbackGetTheWarning(t *testing.T) {
	for address, warned := range map[string]bool{
		"127.0.0.1:1": false, "[::1]:1": false, "localhost:1": false, ":1": true, "0.0.0.0:1": true, "tikv:1": true,
	} {
		var stderr bytes.Buffer
		warnExposed(&target{stderr: &stderr}, address, "write")
		require.Equal(t, warned, strings.Contains(stderr.String(), "there is no authentication"), address)
	}
}

func TestServeRejectsBadListenFlags(t *testing.T) {
	for flags, reason := range map[string]string{
		"--store-ports 26001":              `store ports "26001": 3 stores need 3 ports, not 1`,
		"--advertise tikv:2379":            "without a port",
		"--advertise=":                     "--advertise is empty",
		"--control localhost":              "neither a port nor host:port",
		"--gc 0":                           "--gc must be positive",
		"--cluster-id 0":                   "--cluster-id must be positive",
		"--read-rate -1":                   "--read-rate must be from 0 to",
		"--read-queue -1":                  "--read-queue must not be negative",
		"--read-rate 9 --write-queue 1":    "--write-queue needs --write-rate",
		"--gc 10":                          "not a duration",
		"--tls-ca ca.pem":                  "TLS needs both --tls-cert and --tls-key",
		"--tls-cert none --tls-key absent": "none",
	} {
		status, out, stderr := call(t, strings.Fields("serve --listen 127.0.0.1:0 "+flags)...)
		require.Equal(t, 2, status, flags)
		require.Empty(t, out)
		require.Contains(t, stderr, reason)
	}
}

func TestServeGivesAdviceForATakenPort(t *testing.T) {
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer taken.Close()
	_, port, err := net.SplitHostPort(taken.Addr().String())
	require.NoError(t, err)
	for flags, advice := range map[string]string{
		"--listen 127.0.0.1:":                            "use --listen 127.0.0.1:0",
		"--listen 127.0.0.1:0 --stores 1 --store-ports ": "give other --store-ports",
		"--listen 127.0.0.1:0 --control ":                "give --control another port",
	} {
		status, _, stderr := call(t, strings.Fields("serve "+flags+port)...)
		require.NotZero(t, status, flags)
		require.Contains(t, stderr, advice)
	}
}

func TestServeOpensTheControlPortAndPrintsRequestsAndFaults(t *testing.T) {
	t.Parallel()
	pd, stderr, stop := serveInProcess(t, "--control", "0", "--trace")
	status, _, failure := call(t, "put", "k", "v", "--pd", pd)
	require.Zero(t, status, failure)
	var url []string
	for url == nil { // the note follows PD's address
		url = regexp.MustCompile(`control port at (http://127\.0\.0\.1:\d+);`).FindStringSubmatch(stderr.String())
	}
	resp, err := http.Post(url[1]+"/api/stores/2/crash", "", nil)
	require.NoError(t, err)
	require.NoError(t, resp.Body.Close())
	require.Equal(t, http.StatusOK, resp.StatusCode)
	stop()
	require.Regexp(t, `(?s)client ← timestamp.*client → \d+ s\d Prewrite .*"k"`, stderr.String())
	require.Contains(t, stderr.String(), "!! crash")
	require.NotContains(t, stderr.String(), "authentication")
}

func TestServeLimitsWriteRate(t *testing.T) {
	t.Parallel()
	pd, _, _ := serveInProcess(t, "--write-rate", "4", "--write-queue", "1")
	began := time.Now()
	status, _, stderr := call(t, "put", "k", "v", "--pd", pd)
	require.Zero(t, status, stderr)
	require.Greater(t, time.Since(began), 200*time.Millisecond)
}
