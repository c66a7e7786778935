package config

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"

	"github.com/tikvx/tikvx/ports/redact"
)

// Security names the PEM files for TLS. TLS is off without ClusterSSLCA.
type Security struct {
	ClusterSSLCA   string `toml:"cluster-ssl-ca" json:"cluster-ssl-ca"`
	ClusterSSLCert string `toml:"cluster-ssl-cert" json:"cluster-ssl-cert"`
	ClusterSSLKey  string `toml:"cluster-ssl-key" json:"cluster-ssl-key"`
	// ClusterVerifyCN is for servers that share this configuration. No client checks it, in client-go or here.
	ClusterVerifyCN []string `toml:"cluster-verify-cn" json:"cluster-verify-cn"`
}

// NewSecurity returns a Security with these fields.
func NewSecurity(ca, cert, key string, verifyCN []string) Security {
	return Security{ClusterSSLCA: ca, ClusterSSLCert: cert, ClusterSSLKey: key, ClusterVerifyCN: verifyCN}
}

// ToTLSConfig returns a configuration for the program's own clients and servers, or nil without ClusterSSLCA. It fails
// if a file cannot be used. The certificate and its key are read again for each handshake.
func (s *Security) ToTLSConfig() (*tls.Config, error) {
	if s.ClusterSSLCA == "" {
		return nil, nil
	}
	pem, err := os.ReadFile(s.ClusterSSLCA)
	if err != nil {
		return nil, fmt.Errorf("could not read ca certificate: %w", redact.PathError(err))
	}
	authorities := x509.NewCertPool()
	if !authorities.AppendCertsFromPEM(pem) {
		return nil, fmt.Errorf("failed to append ca certs: %s has no certificate in PEM form", s.ClusterSSLCA)
	}
	config := &tls.Config{MinVersion: tls.VersionTLS12, RootCAs: authorities, ClientCAs: authorities}
	if s.ClusterSSLCert == "" || s.ClusterSSLKey == "" {
		return config, nil
	}
	if _, err := s.keyPair(); err != nil {
		return nil, err
	}
	config.GetCertificate = func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return s.keyPair() }
	config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return s.keyPair() }
	return config, nil
}

func (s *Security) keyPair() (*tls.Certificate, error) {
	pair, err := tls.LoadX509KeyPair(s.ClusterSSLCert, s.ClusterSSLKey)
	if err != nil {
		return nil, fmt.Errorf("could not load client key pair: %w", redact.PathError(err))
	}
	return &pair, nil
}
