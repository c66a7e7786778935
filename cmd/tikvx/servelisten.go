package main

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/serve"
	"github.com/tikvx/tikvx/internal/dial"
	"github.com/tikvx/tikvx/ports/redact"
)

// serveListenFlags has the flags of the command "serve" that say where and how the servers listen.
type serveListenFlags struct {
	pd, advertise, storePorts string
	ca, cert, key             string
}

func (f *serveListenFlags) register(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.StringVar(&f.pd, "listen", "127.0.0.1:2379", "`HOST:PORT` on which PD listens; port 0 picks a free port")
	flags.StringVar(&f.advertise, "advertise", "",
		"`HOST` that clients use to reach PD and the stores; required if you listen\n"+
			"on 0.0.0.0 or ::")
	flags.StringVar(&f.storePorts, "store-ports", "",
		"`PORTS` of the stores, as a range (20160-20162) or a comma-separated list\n"+
			"(default: the ports after PD's, or free ones)")
	flags.StringVar(&f.cert, "tls-cert", "", "PEM `FILE` of the servers' certificate; switches TLS on")
	flags.StringVar(&f.key, "tls-key", "", "PEM `FILE` of the servers' key")
	flags.StringVar(&f.ca, "tls-ca", "", "PEM `FILE` of the authorities that must have signed a client's certificate\n"+
		"(default: clients need none)")
	for _, name := range []string{"tls-ca", "tls-cert", "tls-key"} {
		completeFiles(cmd, name)
	}
}

// start serves a world.
func (f *serveListenFlags) start(t *target, world *sim.World) (*serve.Cluster, error) {
	host, _, err := net.SplitHostPort(f.pd)
	if err != nil {
		return nil, usageError(fmt.Sprintf("--listen %q is not host:port", f.pd))
	}
	if (host == "" || net.ParseIP(host).IsUnspecified()) && f.advertise == "" {
		return nil, usageError("--listen names no specific host, but PD must tell clients which host to connect to; " +
			"give that host in --listen or with --advertise")
	}
	if redact.HasSecret(f.advertise) { // an age identity is a valid host name, which would go to standard output
		return nil, usageError("--advertise takes a host, but got a secret")
	}
	security, err := f.security()
	if err != nil {
		return nil, err
	}
	cluster, err := serve.Start(world, serve.Config{
		PD: f.pd, Advertise: f.advertise, StorePorts: f.storePorts, NextPorts: true, TLS: security,
		Version: world.Stores()[0].Version, Logger: slog.New(noteHandler{streams: &t.streams}),
	})
	switch {
	case errors.Is(err, serve.ErrConfig):
		return nil, usageError(strings.TrimPrefix(err.Error(), serve.ErrConfig.Error()+": "))
	case isAddressInUse(err) && strings.HasPrefix(err.Error(), "serve: store "):
		return nil, fmt.Errorf("%w; give other --store-ports, or none to pick free ports", err)
	case isAddressInUse(err):
		free := net.JoinHostPort(host, "0")
		return nil, fmt.Errorf("%s is in use by another program; use --listen %s to pick a free port", f.pd, free)
	case err != nil:
		return nil, err
	case f.ca == "":
		warnExposed(t, f.pd, "read and write all keys")
	}
	return cluster, nil
}

// warnExposed prints a warning if other machines may be able to connect to a listen address.
func warnExposed(t *target, address, damage string) {
	if host, _, _ := net.SplitHostPort(address); !strings.EqualFold(host, "localhost") && !net.ParseIP(host).IsLoopback() {
		t.note("warning: there is no authentication: anyone who can reach %s can %s", address, damage)
	}
}

// security returns the servers' TLS configuration, or nil for plain text.
func (f *serveListenFlags) security() (*tls.Config, error) {
	switch {
	case f.ca == "" && f.cert == "" && f.key == "":
		return nil, nil
	case f.cert == "" || f.key == "":
		return nil, usageError("TLS needs both --tls-cert and --tls-key")
	}
	// The client's loader explains what is wrong with a file. It needs authorities, for which any certificate will do.
	files := dial.Security{CA: f.ca, Cert: f.cert, Key: f.key}
	if f.ca == "" {
		files.CA = f.cert
	}
	loaded, err := files.Config()
	if err != nil {
		return nil, usageError(err.Error())
	}
	cfg := &tls.Config{MinVersion: tls.VersionTLS12, Certificates: loaded.Certificates}
	if f.ca != "" {
		cfg.ClientCAs, cfg.ClientAuth = loaded.RootCAs, tls.RequireAndVerifyClientCert
	}
	return cfg, nil
}

// noteHandler prints the message and the attribute values of each log record as a note.
type noteHandler struct {
	streams *streams
	prefix  string
}

func (noteHandler) Enabled(context.Context, slog.Level) bool { return true }
func (h noteHandler) WithGroup(string) slog.Handler          { return h }

func (h noteHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	for _, a := range attrs {
		h.prefix += a.Value.String() + ": "
	}
	return h
}

func (h noteHandler) Handle(_ context.Context, r slog.Record) error {
	text := h.prefix + r.Message
	r.Attrs(func(a slog.Attr) bool {
		text += ": " + a.Value.String()
		return true
	})
	h.streams.noteInPassing("%s", text)
	return nil
}

// isAddressInUse reports whether listening has failed because the port is taken.
func isAddressInUse(err error) bool {
	const onWindows = syscall.Errno(10048) // WSAEADDRINUSE, which does not match syscall.EADDRINUSE
	return errors.Is(err, syscall.EADDRINUSE) || errors.Is(err, onWindows)
}
