package pd_test

import (
	"crypto/tls"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"github.com/tikvx/tikvx/adapters/clock"
	"github.com/tikvx/tikvx/adapters/pd"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/ports/porttest"
	"github.com/tikvx/tikvx/tests/support/certs"
)

// Connections are encrypted if a CA is set. The client presents a certificate if a certificate is configured.
func TestConnectionsUseConfiguredTLS(t *testing.T) {
	authority := certs.New(t)
	files := certs.In(t.TempDir())
	authority.WriteCA(files)
	authority.WritePair(files)
	clk := clock.New()
	defer clk.Close()

	for name, c := range map[string]struct {
		shown tls.ClientAuthType
		cfg   pd.Config
	}{
		"a CA alone":       {tls.NoClientCert, pd.Config{CA: files.CA}},
		"a configuration":  {tls.NoClientCert, pd.Config{TLS: &tls.Config{RootCAs: authority.Pool()}}},
		"with certificate": {tls.RequireAndVerifyClientCert, pd.Config{CA: files.CA, Cert: files.Cert, Key: files.Key}},
	} {
		t.Run(name, func(t *testing.T) {
			p := newFakePD(t, grpc.Creds(credentials.NewTLS(authority.Server(c.shown))))
			c.cfg.Endpoints, c.cfg.Clock = []string{"https://" + p.address}, clk
			client, err := pd.Open(t.Context(), c.cfg)
			require.NoError(t, err)
			defer client.Close()
			r := &fixture{t: t, pd: p, clock: clk, client: client}
			require.Equal(t, ports.EventTimestamp, r.timestamp().Kind)
		})
	}
	empty := filepath.Join(t.TempDir(), "empty")
	require.NoError(t, os.WriteFile(empty, nil, 0o600))
	for _, cfg := range []pd.Config{
		{CA: empty}, {CA: empty + "none"}, {CA: files.CA, Cert: files.Cert, Key: files.Cert},
	} {
		cfg.Endpoints, cfg.Clock = []string{porttest.Refusing(t)}, clk
		_, err := pd.Open(t.Context(), cfg.WithDial(noDial(t)))
		require.Error(t, err)
	}
}
