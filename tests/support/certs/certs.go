// Package certs issues certificates to the servers and clients of tests.
package certs

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// Authority is a certificate authority for tests.
type Authority struct {
	t    testing.TB
	cert *x509.Certificate
	key  *ecdsa.PrivateKey
}

// New returns a new authority.
func New(t testing.TB) *Authority {
	a := &Authority{t: t}
	a.cert, a.key = a.issue(&x509.Certificate{
		SerialNumber: big.NewInt(1), IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign,
	}, time.Hour)
	return a
}

// issue signs a certificate. The authority's own certificate is self-signed.
func (a *Authority) issue(template *x509.Certificate, validFor time.Duration) (*x509.Certificate, *ecdsa.PrivateKey) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	require.NoError(a.t, err)
	template.Subject = pkix.Name{CommonName: "test"}
	template.NotBefore, template.NotAfter = time.Now().Add(-24*time.Hour), time.Now().Add(validFor)
	parent, signer := a.cert, a.key
	if parent == nil {
		parent, signer = template, key
	}
	der, err := x509.CreateCertificate(rand.Reader, template, parent, &key.PublicKey, signer)
	require.NoError(a.t, err)
	cert, err := x509.ParseCertificate(der)
	require.NoError(a.t, err)
	return cert, key
}

// Leaf returns a server and client certificate for 127.0.0.1 that expires after validFor. A negative duration gives an
// expired certificate.
func (a *Authority) Leaf(validFor time.Duration) tls.Certificate {
	cert, key := a.issue(&x509.Certificate{
		SerialNumber: big.NewInt(2), IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}, validFor)
	return tls.Certificate{Certificate: [][]byte{cert.Raw}, PrivateKey: key}
}

// Pool returns a certificate pool that trusts the authority.
func (a *Authority) Pool() *x509.CertPool {
	p := x509.NewCertPool()
	p.AddCert(a.cert)
	return p
}

// Server returns a server's TLS configuration with a certificate from the authority. auth is its policy for client
// certificates.
func (a *Authority) Server(auth tls.ClientAuthType) *tls.Config {
	return &tls.Config{
		Certificates: []tls.Certificate{a.Leaf(time.Hour)}, ClientCAs: a.Pool(), ClientAuth: auth,
		MinVersion: tls.VersionTLS12,
	}
}

// Files are the paths of PEM files.
type Files struct{ CA, Cert, Key string }

// In returns the paths of the PEM files in dir. The files need not exist yet.
func In(dir string) Files {
	return Files{filepath.Join(dir, "ca.pem"), filepath.Join(dir, "cert.pem"), filepath.Join(dir, "key.pem")}
}

// WriteCA writes the authority's certificate.
func (a *Authority) WriteCA(f Files) { a.write(f.CA, "CERTIFICATE", a.cert.Raw) }

// WritePair writes a new certificate and its key.
func (a *Authority) WritePair(f Files) {
	leaf := a.Leaf(time.Hour)
	der, err := x509.MarshalECPrivateKey(leaf.PrivateKey.(*ecdsa.PrivateKey))
	require.NoError(a.t, err)
	a.write(f.Cert, "CERTIFICATE", leaf.Certificate[0])
	a.write(f.Key, "EC PRIVATE KEY", der)
}

func (a *Authority) write(path, kind string, der []byte) {
	require.NoError(a.t, os.WriteFile(path, pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}), 0o600))
}
