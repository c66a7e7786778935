package dial

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"sync/atomic"
	"time"
)

// clientCert records whether the server has requested a client certificate and what the client has sent, in order to
// explain a rejection. In TLS 1.3 the client finishes its handshake before the server rejects it, and a connection
// reset may discard the server's alert.
type clientCert struct {
	requested, sent bool
	// defect is the reason why the server cannot accept the certificate, if the client knows one.
	defect error
}

var (
	errNoClientCert = errors.New("the server requires a client certificate")
	errAlertLost    = errors.New("the server reset the connection, maybe because it requires a client certificate")
)

// observe changes cfg so that its handshake records in c which client certificate it sends. The certificate is selected
// as in crypto/tls.
func (c *clientCert) observe(cfg *tls.Config) {
	get, now := cfg.GetClientCertificate, cfg.Time
	if now == nil {
		now = time.Now
	}
	cfg.GetClientCertificate = func(request *tls.CertificateRequestInfo) (*tls.Certificate, error) {
		c.requested = true
		if get != nil {
			cert, err := get(request)
			if err == nil && cert != nil {
				c.onSent(cert, now())
			}
			return cert, err
		}
		for i := range cfg.Certificates {
			cert := &cfg.Certificates[i]
			err := request.SupportsCertificate(cert)
			if err == nil {
				c.onSent(cert, now())
				return cert, nil
			}
			c.defect = fmt.Errorf("the server does not accept the client certificate: %w", err)
		}
		return new(tls.Certificate), nil
	}
}

// onSent records that a certificate was sent, and whether it or one of its intermediates is outside its validity
// period.
func (c *clientCert) onSent(chain *tls.Certificate, now time.Time) {
	c.sent, c.defect = len(chain.Certificate) > 0, nil
	subject := "the client certificate"
	for _, der := range chain.Certificate {
		switch cert, err := x509.ParseCertificate(der); {
		case err != nil, c.defect != nil:
		case now.After(cert.NotAfter):
			c.defect = fmt.Errorf("%s expired at %s", subject, cert.NotAfter.UTC().Format(time.RFC3339))
		case now.Before(cert.NotBefore):
			c.defect = fmt.Errorf("%s is not valid before %s", subject, cert.NotBefore.UTC().Format(time.RFC3339))
		}
		subject = "an issuer of the client certificate"
	}
}

// explain returns a clearer error in place of err if the client certificate may be the cause. err must have occurred
// before the server sent any data. An EOF is returned unchanged unless the certificate has a known defect, because a
// server that accepts the certificate can also close the connection.
func (c *clientCert) explain(err error) error {
	var network net.Error
	switch {
	case err == nil, !c.requested, errors.As(err, &network) && network.Timeout():
		return err
	case c.defect != nil:
		return c.defect
	case !c.sent && isClientCertAlert(err):
		return errNoClientCert
	case alertOf(err) != "", errors.Is(err, net.ErrClosed), errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		return err
	case c.sent:
		return fmt.Errorf("%w, maybe because the server rejects the client certificate", err)
	}
	return errAlertLost
}

// isClientCertAlert reports whether err is a TLS alert that servers send to a client without a certificate.
func isClientCertAlert(err error) bool {
	switch alertOf(err) {
	case "tls: certificate required", "tls: bad certificate", "tls: handshake failure":
		return true
	}
	return false
}

// clientCertConn is a connection to a server that has requested a client certificate.
type clientCertConn struct {
	net.Conn
	cert *clientCert
	// accepted is set once the server has sent data.
	accepted atomic.Bool
}

// Read implements [net.Conn].
func (c *clientCertConn) Read(to []byte) (int, error) {
	n, err := c.Conn.Read(to)
	if n > 0 && !c.accepted.Load() {
		c.accepted.Store(true)
	}
	return n, c.explain(err)
}

// Write implements [net.Conn].
func (c *clientCertConn) Write(data []byte) (int, error) {
	n, err := c.Conn.Write(data)
	return n, c.explain(err)
}

func (c *clientCertConn) explain(err error) error {
	if err == nil || c.accepted.Load() {
		return err
	}
	return c.cert.explain(err)
}
