package config

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/tests/support/certs"
)

// writeKeyPair writes a new self-signed certificate and its key to the files of s, and returns the certificate.
func writeKeyPair(t *testing.T, s Security) []byte {
	public, private, err := ed25519.GenerateKey(rand.Reader)
	require.NoError(t, err)
	cert, err := x509.CreateCertificate(rand.Reader, &x509.Certificate{}, &x509.Certificate{}, public, private)
	require.NoError(t, err)
	key, err := x509.MarshalPKCS8PrivateKey(private)
	require.NoError(t, err)
	for path, block := range map[string]*pem.Block{
		s.ClusterSSLCert: {Type: "CERTIFICATE", Bytes: cert}, s.ClusterSSLKey: {Type: "PRIVATE KEY", Bytes: key},
	} {
		require.NoError(t, os.WriteFile(path, pem.EncodeToMemory(block), 0o600))
	}
	return cert
}

func TestToTLSConfig(t *testing.T) {
	config, err := new(Security).ToTLSConfig()
	require.NoError(t, err)
	require.Nil(t, config)

	cert, key := filepath.Join(t.TempDir(), "cert.pem"), filepath.Join(t.TempDir(), "key.pem")
	s := NewSecurity(cert, cert, key, nil)
	_, err = s.ToTLSConfig()
	require.ErrorIs(t, err, os.ErrNotExist)

	writeKeyPair(t, s)
	config, err = s.ToTLSConfig()
	require.NoError(t, err)
	require.False(t, config.RootCAs.Equal(x509.NewCertPool()))
	renewed := writeKeyPair(t, s)
	presented, err := config.GetClientCertificate(nil)
	require.NoError(t, err)
	require.Equal(t, [][]byte{renewed}, presented.Certificate)

	for reason, wrong := range map[string]Security{
		"no certificate": NewSecurity(key, cert, key, nil), "key pair": NewSecurity(cert, cert, cert, nil),
	} {
		_, err = wrong.ToTLSConfig()
		require.ErrorContains(t, err, reason)
	}
}

func TestErrorsOmitSecrets(t *testing.T) {
	cert, key := filepath.Join(t.TempDir(), "cert.pem"), filepath.Join(t.TempDir(), "key.pem")
	s := NewSecurity(cert, cert, key, nil)
	_, err := s.ToTLSConfig()
	require.ErrorContains(t, err, cert)
	writeKeyPair(t, s)
	for _, secret := range certs.KeyTexts(t) {
		_, cause := os.ReadFile(secret)
		for _, wrong := range []Security{
			NewSecurity(secret, cert, key, nil), NewSecurity(cert, secret, key, nil), NewSecurity(cert, cert, secret, nil),
		} {
			_, err = wrong.ToTLSConfig()
			certs.RequireHiddenInError(t, secret, err)
			require.ErrorIs(t, err, cause.(*fs.PathError).Err)
		}
		_, _, _, err = ParsePath("tikv://pd:port?key=" + url.QueryEscape(secret))
		certs.RequireHiddenInError(t, secret, err)
	}
	password := rand.Text()
	_, _, _, err = ParsePath("tikv://ada:" + password + "/@pd:2379")
	certs.RequireHiddenInError(t, password, err)
	require.ErrorAs(t, err, new(*url.Error))
}
