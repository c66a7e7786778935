package tikvx_test

import (
	"bytes"
	"context"
	"crypto/tls"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"net/netip"
	"net/url"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/serve"
	"github.com/tikvx/tikvx/ports/porttest"
	"github.com/tikvx/tikvx/tests/support/certs"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// unusedListener returns the address of a loopback listener. The test fails if anything connects to it.
func unusedListener(t *testing.T) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	accepted := make(chan int)
	go func() {
		n := 0
		for ; ; n++ {
			c, err := l.Accept()
			if err != nil {
				break
			}
			c.Close()
		}
		accepted <- n
	}()
	t.Cleanup(func() {
		l.Close()
		require.Zero(t, <-accepted, "connections")
	})
	return l.Addr().String()
}

func TestOpenRejectsMalformedEndpoints(t *testing.T) {
	server := unusedListener(t)
	at, err := netip.ParseAddrPort(server)
	require.NoError(t, err)
	portTooLarge := fmt.Sprintf("%s:%d", at.Addr(), 1<<16+int(at.Port()))
	for _, endpoints := range [][]string{
		nil, {}, {""}, {"http://"}, {"ftp://" + server}, {server, "http://"}, {"http://" + server + "/%zz"},
		{"https://" + server}, {server + ":1"}, {portTooLarge}, {server + "," + portTooLarge},
	} {
		_, err := tikvx.Open(t.Context(), endpoints)
		require.ErrorIs(t, err, tikvx.ErrMisuse, "%q", endpoints)
		var e *tikvx.Error
		require.ErrorAs(t, err, &e)
		require.Equal(t, "endpoints", e.Argument)
		if n := len(endpoints); n > 0 {
			wrong := endpoints[n-1][strings.LastIndexByte(endpoints[n-1], ',')+1:]
			require.ErrorContains(t, err, wrong, "the endpoint is named")
		}
	}
	var none context.Context
	_, err = tikvx.Open(none, []string{server})
	require.ErrorIs(t, err, tikvx.ErrMisuse)
	_, err = tikvx.Open(t.Context(), []string{server}, tikvx.WithDefaultTimeout(-1))
	require.ErrorIs(t, err, tikvx.ErrMisuse)
}

func TestErrorsOmitAKeyInPlaceOfItsFile(t *testing.T) {
	files, authority, server := certs.In(t.TempDir()), certs.New(t), unusedListener(t)
	authority.WriteCA(files)
	authority.WritePair(files)
	for _, secret := range certs.KeyTexts(t) {
		_, cause := os.ReadFile(secret)
		for _, given := range []tikvx.TLS{
			{CA: secret}, {CA: files.CA, Cert: secret, Key: files.Key}, {CA: files.CA, Cert: files.Cert, Key: secret},
		} {
			_, err := tikvx.Open(t.Context(), []string{server}, tikvx.WithTLS(given))
			certs.RequireHiddenInError(t, secret, err)
			require.ErrorIs(t, err, tikvx.ErrMisuse)
			require.ErrorIs(t, err, cause.(*fs.PathError).Err)
		}
		_, err := tikvx.Open(t.Context(), []string{server}, tikvx.WithTLS(tikvx.TLS{Key: secret}))
		certs.RequireHiddenInError(t, secret, err)
		escaped := url.QueryEscape(secret)
		for _, endpoint := range []string{secret, "tikv://" + server + "?key=" + escaped} {
			_, err = tikvx.Open(t.Context(), []string{endpoint})
			certs.RequireHiddenInError(t, secret, err)
		}
		for _, rest := range []string{escaped, server + "?" + escaped, server + "?" + escaped + "=%"} {
			_, _, err = tikvx.ParseURL("tikv://" + rest)
			certs.RequireHiddenInError(t, secret, err)
		}
	}
}

// Open fails immediately if a TLS file is not specified or does not exist. It never falls back to plain text.
func TestOpenRejectsIncompleteTLSConfig(t *testing.T) {
	missing, server := filepath.Join(t.TempDir(), "none.pem"), unusedListener(t)
	for _, c := range []struct {
		option   tikvx.ClientOption
		argument string
		text     string
	}{
		{tikvx.WithTLS(tikvx.TLS{}), "WithTLS", "CA"},
		{tikvx.WithTLS(tikvx.TLS{Cert: missing, Key: missing}), "WithTLS", "CA"},
		{tikvx.WithTLS(tikvx.TLS{CA: missing, Cert: missing}), "WithTLS", "Key"},
		{tikvx.WithTLS(tikvx.TLS{CA: missing, Key: missing}), "WithTLS", "Cert"},
		{tikvx.WithTLS(tikvx.TLS{CA: missing}), "WithTLS", missing},
		{tikvx.WithTLSConfig(nil), "WithTLSConfig", "must not be nil"},
	} {
		_, err := tikvx.Open(t.Context(), []string{server}, c.option)
		require.ErrorIs(t, err, tikvx.ErrMisuse)
		var e *tikvx.Error
		require.ErrorAs(t, err, &e)
		require.Equal(t, c.argument, e.Argument)
		require.Equal(t, 1, strings.Count(err.Error(), c.text), err.Error())
	}
}

// serveWorld serves a simulated cluster over the gRPC protocols of PD and TiKV.
func serveWorld(t *testing.T, world sim.Config, cfg serve.Config) *serve.Cluster {
	t.Helper()
	w, err := sim.New(world)
	require.NoError(t, err)
	c, err := serve.Start(w, cfg)
	require.NoError(t, err)
	t.Cleanup(c.Close)
	return c
}

// checkRoundTrip opens a client with tikvx.Open, writes and reads keys, and closes the client.
func checkRoundTrip(t *testing.T, endpoint string, opts ...tikvx.ClientOption) {
	t.Helper()
	db, err := tikvx.Open(t.Context(), []string{endpoint}, opts...)
	require.NoError(t, err)
	require.NoError(t, put(t.Context(), db, "a", "1"))
	require.NoError(t, put(t.Context(), db, "z", "2"))
	snap, err := db.Snapshot(t.Context())
	require.NoError(t, err)
	pairs, err := snap.BatchGet(t.Context(), [][]byte{[]byte("a"), []byte("m"), []byte("z")})
	require.NoError(t, err)
	require.Equal(t, tikvx.Pairs{
		{Key: []byte("a"), Value: []byte("1")}, {Key: []byte("z"), Value: []byte("2")},
	}, pairs)
	require.NoError(t, db.Close(t.Context()))
	require.NoError(t, db.Close(t.Context()), "closing again does nothing")
	_, err = snap.Get(t.Context(), []byte("a"))
	require.ErrorIs(t, err, tikvx.ErrClosed)
}

func TestOpenedClientReadsAndWrites(t *testing.T) {
	c := serveWorld(t, sim.Config{Splits: [][]byte{[]byte("m")}}, serve.Config{})
	checkRoundTrip(t, c.PD())
	checkRoundTrip(t, "http://"+c.PD())
	checkRoundTrip(t, c.PD()+", HTTP://"+c.PD()+"/\n")

	raws := serveWorld(t, sim.Config{RawKeys: true}, serve.Config{})
	db, err := tikvx.Open(t.Context(), []string{raws.PD()})
	require.NoError(t, err)
	require.NoError(t, db.Raw().Put(t.Context(), []byte("k"), []byte("v")))
	v, err := db.Raw().Get(t.Context(), []byte("k"))
	require.NoError(t, err)
	require.Equal(t, "v", string(v))
	require.NoError(t, db.Close(t.Context()))
}

// Open accepts a cluster that is too old for some features, and logs the missing features. Only a call that needs such
// a feature fails.
func TestOldClusterFailsOnlyUnsupportedCalls(t *testing.T) {
	c := serveWorld(t, sim.Config{RawKeys: true}, serve.Config{Version: "8.5.4"})
	var log bytes.Buffer
	logger := slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn}))
	db, err := tikvx.Open(t.Context(), []string{c.PD()}, tikvx.WithLogger(logger))
	require.NoError(t, err)
	defer db.Close(t.Context())
	const missing = `TiKV is too old for some features" version=8.5.4 missing="[shared locks`
	require.Contains(t, log.String(), missing)
	raw := db.Raw(tikvx.Atomic())
	swap, err := raw.PutIfAbsent(t.Context(), []byte("k"), []byte("v"), tikvx.TTL(time.Hour))
	require.NoError(t, err)
	require.True(t, swap.Swapped)
	_, err = raw.CompareAndDelete(t.Context(), []byte("k"), []byte("v"))
	require.ErrorIs(t, err, tikvx.ErrUnsupported)
	require.ErrorContains(t, err, "TiKV 8.5.4 is too old for compare-and-delete")
	require.NoError(t, raw.Delete(t.Context(), []byte("k")))
}

// Connections to PD and to the stores are encrypted, and present the client certificate if one is configured.
func TestTLSSecuresAllConnections(t *testing.T) {
	authority := certs.New(t)
	files := certs.In(t.TempDir())
	authority.WriteCA(files)
	authority.WritePair(files)
	serveTLS := func(auth tls.ClientAuthType) string {
		return serveWorld(t, sim.Config{Splits: [][]byte{[]byte("m")}}, serve.Config{TLS: authority.Server(auth)}).PD()
	}

	strict := serveTLS(tls.RequireAndVerifyClientCert)
	all := tikvx.WithTLS(tikvx.TLS{CA: files.CA, Cert: files.Cert, Key: files.Key})
	checkRoundTrip(t, strict, all)
	checkRoundTrip(t, "https://"+strict, all)
	checkRoundTrip(t, strict, all, tikvx.WithoutFrameEdits())

	lenient := serveTLS(tls.NoClientCert)
	checkRoundTrip(t, lenient, tikvx.WithTLS(tikvx.TLS{CA: files.CA}))
	checkRoundTrip(t, lenient, tikvx.WithTLSConfig(&tls.Config{RootCAs: authority.Pool()}))
	checkRoundTrip(t, lenient, tikvx.WithTLSConfig(nil), all)
}

// PD accepts connections but never responds. Open fails at the context's deadline and names the endpoint.
func TestOpenTimesOutOnUnresponsivePD(t *testing.T) {
	unresponsive, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer unresponsive.Close()
	endpoint := unresponsive.Addr().String()
	ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
	defer cancel()
	_, err = tikvx.Open(ctx, []string{endpoint})
	require.ErrorIs(t, err, tikvx.ErrUnavailable)
	require.ErrorIs(t, err, context.DeadlineExceeded)
	require.ErrorContains(t, err, endpoint)
	// The default timeout applies if the context has no deadline.
	_, err = tikvx.Open(context.Background(), []string{endpoint}, tikvx.WithDefaultTimeout(300*time.Millisecond))
	require.ErrorIs(t, err, context.DeadlineExceeded)
}

// No server listens at the endpoint. Open reports the refused connection long before its deadline.
func TestOpenFailsFastWithoutPD(t *testing.T) {
	endpoint := porttest.Refusing(t)
	_, err := tikvx.Open(context.Background(), []string{endpoint}, tikvx.WithDefaultTimeout(time.Hour))
	reason := "connection refused"
	if runtime.GOOS == "windows" {
		reason = "connectex: " + syscall.Errno(10061).Error() // WSAECONNREFUSED
	}
	require.EqualError(t, err, "tikvx: open: unavailable: PD endpoint "+endpoint+": "+reason)
	require.NotErrorIs(t, err, context.DeadlineExceeded)
	require.True(t, tikvx.Retryable(err))
}

func TestClientsThatShareALoggerLogALineOfPDsLibraryOnce(t *testing.T) {
	world, err := sim.New(sim.Config{Stores: 1})
	require.NoError(t, err)
	cluster, err := serve.Start(world, serve.Config{})
	require.NoError(t, err)
	defer cluster.Close()
	var log bytes.Buffer
	logger := slog.New(slog.NewTextHandler(&log, nil))
	var clients [2]*tikvx.Client
	for i := range clients {
		clients[i], err = tikvx.Open(t.Context(), []string{cluster.PD()}, tikvx.WithLogger(logger))
		require.NoError(t, err)
	}
	for _, db := range clients {
		require.NoError(t, db.Close(t.Context()))
	}
	require.Equal(t, 1, strings.Count(log.String(), "init cluster id"), log.String())
}
