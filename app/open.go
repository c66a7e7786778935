package app

import (
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
)

// Connection is what a client's options say about the connection of its ports.
type Connection struct {
	// TLS is nil where no files of certificates were given.
	TLS *TLS
	// Logger takes what the ports log; nil is silence. Its handler may panic.
	Logger *slog.Logger
	// TLSConfig is what [WithTLSConfig] has given. Without it and TLS connections are in
	// plain text.
	TLSConfig *tls.Config
	// Dialer calls the function of [WithDialer]; nil without that option.
	Dialer interface {
		DialContext(ctx context.Context, network, address string) (net.Conn, error)
	}
	// NoRawSyscalls is set by [WithoutRawSyscalls].
	NoRawSyscalls bool
}

// TLS names PEM files: the authority that signed the servers' certificates, and the
// client's own certificate with its key. The latter two can be left out together, where the
// servers ask for no certificate of the client. Files are read again for each new
// connection, so that they can be replaced while the client runs.
type TLS struct{ CA, Cert, Key string }

// check says what is missing. PD's library and the adapters connect without TLS when CA is empty.
func (f *TLS) check() string {
	switch {
	case f.CA == "":
		return "CA is not named"
	case f.Cert == "" && f.Key != "":
		return "Key has no Cert"
	case f.Cert != "" && f.Key == "":
		return "Cert has no Key"
	}
	return ""
}

// WithTLS encrypts the connections to PD and TiKV with the certificates in files. The
// default is plain text. Only a client that connects by itself takes it: see [Open]. A file
// that is missing or holds no certificate is [ErrMisuse].
func WithTLS(files TLS) ClientOption { return tlsOption(files) }

type tlsOption TLS

func (o tlsOption) applyClient(s *clientSettings) {
	files := TLS(o)
	s.connection.TLS, s.connection.TLSConfig, s.nilTLS = &files, nil, false
}

// WithTLSConfig encrypts the connections to PD and TiKV as a configuration says; nil is
// [ErrMisuse]. An empty one verifies servers with the authorities of the operating system.
// Each connection uses a copy that has the name of its server, unless ServerName is set. To
// replace certificates while the client runs, give callbacks such as GetClientCertificate,
// or files to [WithTLS], which it takes the place of.
func WithTLSConfig(cfg *tls.Config) ClientOption { return tlsConfigOption{cfg} }

type tlsConfigOption struct{ cfg *tls.Config }

func (o tlsConfigOption) applyClient(s *clientSettings) {
	s.connection.TLS, s.connection.TLSConfig, s.nilTLS = nil, o.cfg.Clone(), o.cfg == nil
}

// Dial connects the ports of a client. It must return soon after ctx ends.
type Dial func(ctx context.Context, c Connection) (Ports, error)

// Open connects a client by way of dial and returns it as [New] does. When ctx has no
// deadline the default timeout bounds it. An error of dial that is no [*Error] becomes
// an [ErrUnavailable].
func Open(ctx context.Context, dial Dial, opts ...ClientOption) (*Client, error) {
	const op = "open"
	if ctx == nil {
		return nil, misuse(op, "context", "nil")
	}
	s, err := settingsOf(opts)
	if err != nil {
		return nil, err
	}
	if _, ok := ctx.Deadline(); !ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, s.timeout)
		defer cancel()
	}
	p, err := dial(ctx, s.connection)
	if err != nil {
		return nil, undialled(ctx, op, err)
	}
	c, err := start(ctx, p, s)
	if err != nil && p.Close != nil {
		p.Close()
	}
	return c, err
}

// undialled says why there are no ports.
func undialled(ctx context.Context, op string, err error) error {
	var known *Error
	if errors.As(err, &known) {
		return err
	}
	e := refused(op, ErrUnavailable, "", err.Error())
	if ctx.Err() != nil {
		e.setContextError(ctx)
		e.Text += ": " + err.Error()
	}
	e.Err = err
	return e
}
