package dial_test

import (
	"bytes"
	"context"
	"crypto/tls"
	"io"
	"net"
	"os"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"

	"github.com/tikvx/tikvx/internal/dial"
	"github.com/tikvx/tikvx/ports/porttest"
	"github.com/tikvx/tikvx/tests/support/certs"
)

// serve starts a gRPC server and returns its address.
func serve(t *testing.T, options ...grpc.ServerOption) string {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	s := grpc.NewServer(options...)
	healthpb.RegisterHealthServer(s, health.NewServer())
	go s.Serve(listener)
	t.Cleanup(s.Stop)
	return listener.Addr().String()
}

// call makes one call on a new connection.
func call(t *testing.T, address string, s dial.Security) error {
	conn, err := grpc.NewClient("passthrough:///"+address, grpc.WithTransportCredentials(s.Credentials()))
	require.NoError(t, err)
	defer conn.Close()
	_, err = healthpb.NewHealthClient(conn).Check(t.Context(), &healthpb.HealthCheckRequest{})
	return err
}

// serveText starts a server that writes a text to each connection and closes it.
func serveText(t *testing.T, text string) string {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	t.Cleanup(func() { listener.Close() })
	go func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			io.WriteString(conn, text)
			conn.(*net.TCPConn).CloseWrite()
			io.Copy(io.Discard, conn)
			conn.Close()
		}
	}()
	return listener.Addr().String()
}

// serveTLS starts a server that ends each connection after the handshake.
func serveTLS(t *testing.T, cfg *tls.Config, end func(*tls.Conn) error) string {
	listener, err := tls.Listen("tcp", "127.0.0.1:0", cfg)
	require.NoError(t, err)
	t.Cleanup(func() { listener.Close() })
	go func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			if conn.(*tls.Conn).Handshake() == nil {
				end(conn.(*tls.Conn))
				io.Copy(io.Discard, conn)
			}
			conn.Close()
		}
	}()
	return listener.Addr().String()
}

// TestMain disables the machine's proxy for all tests. TestProxy starts a process with a proxy of its own.
func TestMain(m *testing.M) {
	if os.Getenv(childEnv) == "" {
		if err := os.Setenv("NO_PROXY", "*"); err != nil {
			panic(err)
		}
	}
	os.Exit(m.Run())
}

// serverName is the only name that the tests' name server resolves. Its address is 127.0.0.1.
const serverName = "pd.test"

// useTestResolver resolves names with a name server of the test.
func useTestResolver(t *testing.T) {
	server, err := net.ListenPacket("udp", "127.0.0.1:0")
	require.NoError(t, err)
	system := net.DefaultResolver
	t.Cleanup(func() {
		net.DefaultResolver = system
		server.Close()
	})
	net.DefaultResolver = &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) {
		return net.Dial("udp", server.LocalAddr().String())
	}}
	go func() {
		message := make([]byte, 1<<16)
		for {
			n, from, err := server.ReadFrom(message)
			if err != nil {
				return
			}
			server.WriteTo(resolve(message[:n]), from)
		}
	}()
}

// resolve returns the response to a DNS query (RFC 1035, section 4).
func resolve(message []byte) []byte {
	const header, address = 12, 1 // the length of a header, and the type of an IPv4 address
	end := header + bytes.IndexByte(message[header:], 0) + 5
	name, kind := message[header:end-4], message[end-3]
	answer := slices.Clone(message[:end])
	copy(answer[2:], []byte{0x81, 0x80, 0, 1, 0, 0, 0, 0, 0, 0})
	switch {
	case string(name) != "\x02pd\x04test\x00":
		answer[3] |= 3 // there is no such name
	case kind == address:
		answer[7] = 1
		answer = append(answer, 0xC0, header, 0, address, 0, 1, 0, 0, 0, 0, 0, 4, 127, 0, 0, 1)
	}
	return answer
}

func TestReasonExplainsEachConnectionFailure(t *testing.T) {
	authority, other := certs.New(t), certs.New(t)
	plain := serve(t)
	encrypted := serve(t, grpc.Creds(credentials.NewTLS(authority.Server(tls.NoClientCert))))
	strict := serve(t, grpc.Creds(credentials.NewTLS(authority.Server(tls.RequireAndVerifyClientCert))))
	expired := serve(t, grpc.Creds(credentials.NewTLS(&tls.Config{
		Certificates: []tls.Certificate{authority.Leaf(-time.Hour)}, MinVersion: tls.VersionTLS12,
	})))
	refusing := porttest.Refusing(t)
	byName := strings.Replace(refusing, "127.0.0.1", serverName, 1)
	trust := func(a *certs.Authority) dial.Security { return dial.Security{TLS: &tls.Config{RootCAs: a.Pool()}} }
	useTestResolver(t)
	refused := "connection refused"
	if runtime.GOOS == "windows" {
		refused = "connectex: " + syscall.Errno(10061).Error() // WSAECONNREFUSED
	}

	require.NoError(t, call(t, plain, dial.Security{}))
	require.NoError(t, call(t, encrypted, trust(authority)))
	for name, c := range map[string]struct {
		address  string
		security dial.Security
		text     string
	}{
		"refused":               {refusing, dial.Security{}, refused},
		"refused by name":       {byName, dial.Security{}, refusing + ": " + refused},
		"unknown host":          {"pd.invalid:2379", dial.Security{}, "no such host"},
		"closes connections":    {serveText(t, ""), dial.Security{}, "the server closed the connection"},
		"a web server":          {serveText(t, "HTTP/1.1 400 Bad Request\r\n\r\n"), dial.Security{}, "HTTP/1.1, not gRPC"},
		"another authority":     {encrypted, trust(other), "unknown authority"},
		"expired":               {expired, trust(authority), "expired"},
		"no client certificate": {strict, trust(authority), "requires a client certificate"},
		"no TLS":                {plain, trust(authority), "the server does not speak TLS"},
	} {
		t.Run(name, func(t *testing.T) { requireReason(t, c.address, c.security, c.text) })
	}
	require.True(t, dial.Garbled(call(t, encrypted, dial.Security{})))
	require.False(t, dial.Garbled(call(t, refusing, dial.Security{})))
	require.True(t, dial.Transport{}.Encrypted(t.Context(), encrypted))
	require.True(t, dial.Transport{}.Encrypted(t.Context(), strict))
	require.False(t, dial.Transport{}.Encrypted(t.Context(), plain))
	require.False(t, dial.Transport{}.Encrypted(t.Context(), refusing))
	require.True(t, dial.Silent(status.FromContextError(context.DeadlineExceeded).Err()))
}

// requireReason checks that a call fails to connect, and that the reason contains text and none of gRPC's prefixes.
func requireReason(t *testing.T, address string, s dial.Security, text string) {
	t.Helper()
	err := call(t, address, s)
	require.Equal(t, codes.Unavailable, status.Code(err))
	require.False(t, dial.Silent(err))
	reason := dial.Reason(address, err)
	require.Contains(t, reason, text)
	require.NotRegexp(t, "transport|dial tcp|preface|connect:", reason, "the text contains no prefixes of gRPC's layers")
	require.Less(t, len(reason), 200)
	require.Equal(t, strings.Contains(text, "client certificate"), strings.Contains(reason, "client certificate"))
}

// A server without HTTP/2 is reported as such. A missing client certificate is reported only if the server's alert says
// so, in TLS 1.2 and 1.3.
func TestReasonExplainsTLSFailures(t *testing.T) {
	authority := certs.New(t)
	trust := dial.Security{TLS: &tls.Config{RootCAs: authority.Pool()}}
	plain, webServer := authority.Server(tls.NoClientCert), authority.Server(tls.NoClientCert)
	webServer.NextProtos = []string{"http/1.1"}
	strict, lenient := authority.Server(tls.RequireAndVerifyClientCert), authority.Server(tls.VerifyClientCertIfGiven)
	strict.MaxVersion, lenient.NextProtos = tls.VersionTLS12, []string{"h2"}
	closeTCP := func(c *tls.Conn) error { return c.NetConn().(*net.TCPConn).CloseWrite() }
	for name, c := range map[string]struct{ address, text string }{
		"without ALPN": {serveTLS(t, plain, closeTCP), "the server speaks TLS, but not HTTP/2"},
		"for HTTP/1.1": {serveTLS(t, webServer, closeTCP), "the server speaks TLS, but not HTTP/2"},
		"TLS 1.2":      {serve(t, grpc.Creds(credentials.NewTLS(strict))), "requires a client certificate"},
		"closes":       {serveTLS(t, lenient, (*tls.Conn).CloseWrite), "the server closed the connection"},
		"dies":         {serveTLS(t, lenient, closeTCP), "the server closed the connection"},
	} {
		t.Run(name, func(t *testing.T) { requireReason(t, c.address, trust, c.text) })
	}
}

// In TLS 1.3 the server's alert is often lost, so each case is tried several times.
func TestReasonNamesTheDefectOfTheClientCertificate(t *testing.T) {
	authority := certs.New(t)
	expired := authority.Leaf(-time.Hour)
	client := func(cert tls.Certificate) dial.Security {
		return dial.Security{TLS: &tls.Config{RootCAs: authority.Pool(), Certificates: []tls.Certificate{cert}}}
	}
	callback := dial.Security{TLS: &tls.Config{
		RootCAs:              authority.Pool(),
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &expired, nil },
	}}
	for _, version := range []uint16{tls.VersionTLS12, tls.VersionTLS13} {
		cfg := authority.Server(tls.RequireAndVerifyClientCert)
		cfg.MaxVersion = version
		strict := serve(t, grpc.Creds(credentials.NewTLS(cfg)))
		require.NoError(t, call(t, strict, client(authority.Leaf(time.Hour))))
		for range 5 {
			requireReason(t, strict, client(expired), "the client certificate expired at 2")
			requireReason(t, strict, callback, "the client certificate expired at 2")
		}
	}
	lenient := serve(t, grpc.Creds(credentials.NewTLS(authority.Server(tls.RequestClientCert))))
	require.NoError(t, call(t, lenient, client(expired)), "the server decides")
}

// The server's certificate must be valid for the configured ServerName, if there is one, instead of the host in the
// address.
func TestConfiguredServerNameIsVerified(t *testing.T) {
	authority := certs.New(t)
	useTestResolver(t)
	// The certificate is for 127.0.0.1.
	address := serve(t, grpc.Creds(credentials.NewTLS(authority.Server(tls.NoClientCert))))
	named := func(name string) dial.Security {
		return dial.Security{TLS: &tls.Config{RootCAs: authority.Pool(), ServerName: name}}
	}
	require.ErrorContains(t, call(t, address, named("pd.example")), "pd.example")
	byName := strings.Replace(address, "127.0.0.1", serverName, 1)
	require.ErrorContains(t, call(t, byName, named("")), serverName)
	require.NoError(t, call(t, byName, named("127.0.0.1")))
}

func TestErrorNamesUnusableFileOnce(t *testing.T) {
	authority := certs.New(t)
	files := certs.In(t.TempDir())
	s := dial.Security{CA: files.CA, Cert: files.Cert, Key: files.Key}
	requireErrorNames := func(path string) {
		t.Helper()
		_, err := s.Config()
		require.ErrorContains(t, err, path)
		require.Equal(t, 1, strings.Count(err.Error(), path))
	}
	requireErrorNames(files.CA)
	require.NoError(t, os.WriteFile(files.CA, []byte("text"), 0o600))
	requireErrorNames(files.CA)
	authority.WriteCA(files)
	requireErrorNames(files.Cert)
	authority.WritePair(files)
	cfg, err := s.Config()
	require.NoError(t, err)
	require.Len(t, cfg.Certificates, 1)
	s.Key = files.CA // the file that holds no key
	requireErrorNames(files.CA)

	s.Key = files.Key
	for _, path := range []string{files.CA, files.Cert, files.Key} {
		saved, err := os.ReadFile(path)
		require.NoError(t, err)
		saved = append([]byte("\xef\xbb\xbf"), bytes.ReplaceAll(saved, []byte("\n"), []byte("\r\n"))...)
		require.NoError(t, os.WriteFile(path, saved, 0o600))
	}
	again, err := s.Config()
	require.NoError(t, err, "files with a byte-order mark and CRLF line ends")
	require.Equal(t, cfg.Certificates[0].Certificate, again.Certificates[0].Certificate)
	require.True(t, cfg.RootCAs.Equal(again.RootCAs))

	none, err := dial.Security{}.Config()
	require.NoError(t, err)
	require.Nil(t, none)
}
