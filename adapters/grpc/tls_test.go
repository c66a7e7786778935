package grpc_test

import (
	"crypto/tls"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	grpclib "google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"github.com/tikvx/tikvx/adapters/grpc"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/support/certs"
)

// TestTLSReadsItsFilesAtEachHandshake replaces certificates while the client runs.
func TestTLSReadsItsFilesAtEachHandshake(t *testing.T) {
	right, wrong := certs.New(t), certs.New(t)
	s := newStore(t, grpclib.Creds(credentials.NewTLS(right.Server(tls.RequireAndVerifyClientCert))))
	files := certs.In(t.TempDir())

	r := newFixture(t, grpc.Config{CA: files.CA, Cert: files.Cert, Key: files.Key})
	refused := func(why, text string) {
		t.Helper()
		r.network.Forget(ports.Endpoint{Store: 1, Address: s.address})
		ev := r.send(s.address, get("k"), time.Minute)
		require.Equal(t, ports.EventUnsent, ev.Kind, why)
		require.Equal(t, ports.CauseConnection, ev.Cause.Kind, why)
		require.Contains(t, ev.Cause.Text, s.address)
		require.Contains(t, ev.Cause.Text, text)
		require.Equal(t, text == "unknown authority", ev.Cause.BadCertificate, why)
	}
	refused("there is no CA file", files.CA)
	require.NoError(t, os.WriteFile(files.CA, []byte("no certificate"), 0o600))
	refused("the CA file is empty", "no certificate in PEM form")
	wrong.WriteCA(files)
	refused("there is no certificate of the client", files.Cert)
	right.WritePair(files)
	refused("another CA has signed the store's certificate", "unknown authority")
	right.WriteCA(files)
	r.network.Forget(ports.Endpoint{Store: 1, Address: s.address})
	requireServed(t, r.send(s.address, get("k"), time.Minute))
}

func TestTLSConfigReplacesFiles(t *testing.T) {
	authority := certs.New(t)
	s := newStore(t, grpclib.Creds(credentials.NewTLS(authority.Server(tls.NoClientCert))))
	r := newFixture(t, grpc.Config{TLS: &tls.Config{RootCAs: authority.Pool()}})
	requireServed(t, r.send(s.address, get("k"), time.Minute))
}
