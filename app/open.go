package app

import (
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
)

// Connection holds the client options that a [Dial] function needs to connect the ports.
type Connection struct {
	// TLS holds the files given to [WithTLS], or nil.
	TLS *TLS
	// Logger receives the ports' log records; nil disables logging. Its handler may panic.
	Logger *slog.Logger
	// TLSConfig is the configuration given to [WithTLSConfig]. If it and TLS are nil, connections are not encrypted.
	TLSConfig *tls.Config
	// Dialer calls the function of [WithDialer]; nil without that option.
	Dialer interface {
		DialContext(ctx context.Context, network, address string) (net.Conn, error)
	}
	// NoRawSyscalls is set by [WithoutRawSyscalls].
	NoRawSyscalls bool
}

// TLS names PEM files: the CA that signed the servers' certificates, and the client's certificate and key. Cert and Key
// may both be empty if the servers require no client certificate. The files are read again for each new connection, so
// they can be replaced while the client runs.
type TLS struct{ CA, Cert, Key string }

// check describes a missing file name, or returns "". An empty CA must be rejected: PD's library and the adapters would
// connect without TLS.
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

// WithTLS encrypts the connections to PD and TiKV, using certificates from files. By default connections are not
// encrypted. The option is valid for [Open], but not for [New], whose ports are already connected. A file that is
// missing or holds no certificate causes [ErrMisuse].
func WithTLS(files TLS) ClientOption { return tlsOption(files) }

type tlsOption TLS

func (o tlsOption) applyClient(s *clientSettings) {
	files := TLS(o)
	s.connection.TLS, s.connection.TLSConfig, s.nilTLS = &files, nil, false
}

// WithTLSConfig encrypts the connections to PD and TiKV, using cfg. It overrides an earlier [WithTLS]. A nil cfg causes
// [ErrMisuse]; an empty one verifies servers against the operating system's CAs. Each connection uses a copy of cfg
// with its server's name, unless ServerName is set. To rotate certificates while the client runs, set callbacks such as
// GetClientCertificate, or use WithTLS.
func WithTLSConfig(cfg *tls.Config) ClientOption { return tlsConfigOption{cfg} }

type tlsConfigOption struct{ cfg *tls.Config }

func (o tlsConfigOption) applyClient(s *clientSettings) {
	s.connection.TLS, s.connection.TLSConfig, s.nilTLS = nil, o.cfg.Clone(), o.cfg == nil
}

// Dial connects the ports of a client. It must return soon after ctx ends.
type Dial func(ctx context.Context, c Connection) (Ports, error)

// Open connects the ports by calling dial, and starts a client as [New] does. If ctx has no deadline, the default
// timeout applies. An error from dial that is not an [*Error] is wrapped in an [ErrUnavailable].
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
		return nil, dialError(ctx, op, err)
	}
	c, err := start(ctx, p, s)
	if err != nil && p.Close != nil {
		p.Close()
	}
	return c, err
}

// dialError converts an error from a Dial function to an *Error.
func dialError(ctx context.Context, op string, err error) error {
	var known *Error
	if errors.As(err, &known) {
		return err
	}
	e := newError(op, ErrUnavailable, "", err.Error())
	if ctx.Err() != nil {
		e.setContextError(ctx)
		e.Text += ": " + err.Error()
	}
	e.Err = err
	return e
}
