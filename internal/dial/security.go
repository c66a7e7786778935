// Package dial contains the code shared by connections to PD and to TiKV: transport security, low-overhead socket I/O,
// and explanations of connection failures.
package dial

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"strings"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
)

// Security is the transport security of connections. The zero value is plain text.
type Security struct {
	// CA, Cert and Key are paths of PEM files: the certificates that servers' certificates are verified with, and the
	// certificate and key of the client. Connections are not encrypted if CA is empty; the client presents no
	// certificate if Cert is empty. The files are read at each handshake, so that certificates can be replaced while
	// the client runs.
	CA, Cert, Key string
	// TLS, if set, is used in place of the files.
	TLS *tls.Config
}

// Encrypted reports whether connections are encrypted.
func (s Security) Encrypted() bool { return s.CA != "" || s.TLS != nil }

// Config returns the configuration of the next handshake, nil for plain text. An error contains the path of the file
// that cannot be used, unless a key was given in its place.
func (s Security) Config() (*tls.Config, error) {
	switch {
	case s.TLS != nil:
		return s.TLS.Clone(), nil
	case s.CA == "":
		return nil, nil
	}
	ca, err := readPEM(s.CA, "the CA's certificate")
	if err != nil {
		return nil, err
	}
	cfg := &tls.Config{MinVersion: tls.VersionTLS12, RootCAs: x509.NewCertPool()}
	if !cfg.RootCAs.AppendCertsFromPEM(ca.text) {
		return nil, cmp.Or(ca.check(pemCertificate), fmt.Errorf("%s: no certificate in PEM form is valid", s.CA))
	}
	if s.Cert == "" {
		return cfg, nil
	}
	cert, err := readPEM(s.Cert, "the client's certificate")
	if err != nil {
		return nil, err
	}
	key, err := readPEM(s.Key, "the client's key")
	if err != nil {
		return nil, err
	}
	pair, err := tls.X509KeyPair(cert.text, key.text)
	if err != nil {
		return nil, cmp.Or(cert.check(pemCertificate), key.check(pemPrivateKey),
			fmt.Errorf("%s with %s: %w", s.Cert, s.Key, err))
	}
	cfg.Certificates = []tls.Certificate{pair}
	return cfg, nil
}

// Credentials returns gRPC's credentials for connections.
func (s Security) Credentials() credentials.TransportCredentials {
	if !s.Encrypted() {
		return insecure.NewCredentials()
	}
	base := credentials.NewTLS(&tls.Config{MinVersion: tls.VersionTLS12})
	return fileCredentials{TransportCredentials: base, security: s}
}

// fileCredentials reads the configuration again for each handshake.
type fileCredentials struct {
	credentials.TransportCredentials
	security Security
}

// Handshake errors. errNoTLS is returned if the server responds in plain text.
var (
	errNoTLS   = errors.New("the server does not speak TLS")
	errNoHTTP2 = errors.New("the server speaks TLS, but not HTTP/2")
)

// ClientHandshake implements [credentials.TransportCredentials].
func (r fileCredentials) ClientHandshake(
	ctx context.Context, authority string, conn net.Conn,
) (net.Conn, credentials.AuthInfo, error) {
	cfg, err := r.security.Config()
	if err != nil {
		return nil, nil, err
	}
	cert := new(clientCert)
	cert.observe(cfg)
	// gRPC overwrites cfg.ServerName with the name that is passed to ClientHandshake.
	name := cmp.Or(cfg.ServerName, authority)
	secured, info, err := credentials.NewTLS(cfg).ClientHandshake(ctx, name, conn)
	var other tls.RecordHeaderError
	switch {
	case errors.As(err, &other):
		return nil, nil, errNoTLS
	case err != nil && lacksHTTP2(err):
		return nil, nil, errNoHTTP2
	case alertOf(err) != "":
		return nil, nil, cert.explain(err)
	case err != nil:
		return nil, nil, err
	case cert.requested:
		secured = &clientCertConn{Conn: secured, cert: cert}
	}
	return secured, info, nil
}

// Clone implements [credentials.TransportCredentials].
func (r fileCredentials) Clone() credentials.TransportCredentials {
	return fileCredentials{TransportCredentials: r.TransportCredentials.Clone(), security: r.security}
}

// alertOf returns the text of the TLS alert with which the server closed a connection, or "" if there was no alert.
func alertOf(err error) string {
	var op *net.OpError
	if errors.As(err, &op) && op.Op == "remote error" {
		return op.Err.Error()
	}
	return ""
}

// lacksHTTP2 reports whether a handshake failed because the server did not negotiate HTTP/2. This case gets its own
// error, because gRPC's message is about older gRPC versions and does not help users.
func lacksHTTP2(err error) bool {
	return alertOf(err) == "tls: no application protocol" ||
		strings.Contains(err.Error(), "missing selected ALPN property")
}
