package dial

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// Reason returns a short explanation of why connecting to address failed, given the error of a gRPC call on that
// connection. The text comes from the operating system, from TLS or from a proxy.
func Reason(address string, err error) string {
	text := strings.TrimPrefix(Text(err), address+": ")
	if proxy := ProxyOf(address); proxy != "" {
		// gRPC's text contains the whole response of the proxy.
		if _, answer, found := strings.Cut(text, `response: "`); found {
			answer, _, _ = strings.Cut(answer, `\r`)
			text = "the proxy responds with " + answer
		}
		return "through the proxy " + proxy + " (HTTPS_PROXY): " + text
	}
	return text
}

// Text returns the message of a gRPC call's error. If connecting failed, it returns the message of the operating system
// or of TLS, without the prefixes that gRPC and package net add.
func Text(err error) string {
	text := status.Convert(err).Message()
	if _, after, found := strings.Cut(text, "desc = "); found {
		if quoted, err := strconv.QuotedPrefix(after); err == nil {
			text, _ = strconv.Unquote(quoted)
		}
	}
	for _, layer := range []string{
		"transport: ", "Error while dialing: ", "authentication handshake failed: ", "error reading server preface: ",
		"failed to write client preface: ", "failed to write initial settings frame: ",
		"dial tcp: ", "dial tcp ",
	} {
		text = strings.TrimPrefix(text, layer)
	}
	text = strings.Replace(text, "connect: ", "", 1)
	switch {
	case text == "EOF", text == "unexpected EOF":
		text = "the server closed the connection"
	case strings.Contains(text, "looked like an HTTP/1.1 header"):
		text = "the server speaks HTTP/1.1, not gRPC"
	case strings.HasSuffix(text, `not installed for grpc-encoding "deflate"`): // see AcceptGzip
		text = "the store compresses with deflate; set its server.grpc-compression-type to gzip or none and restart it, " +
			"or upgrade TiKV"
	}
	return text
}

// Unconnected returns the reason why a call could not connect, or "" if the call failed in another way. The result
// contains the address only if the operating system's message does.
func Unconnected(err error) string {
	if !strings.Contains(status.Convert(err).Message(), "connection error: desc = ") {
		return ""
	}
	return Reason("", err)
}

// ProxyOf returns the address of the proxy through which gRPC connects to address, according to the environment
// variables HTTPS_PROXY and NO_PROXY; "" if there is none.
func ProxyOf(address string) string {
	if address == "" {
		return ""
	}
	proxy, err := http.ProxyFromEnvironment(&http.Request{URL: &url.URL{Scheme: "https", Host: address}})
	if err != nil || proxy == nil {
		return ""
	}
	return proxy.Host
}

// Silent reports whether a call failed because the server has neither accepted nor refused the connection in time.
func Silent(err error) bool {
	code := status.Code(err)
	if code == codes.DeadlineExceeded || code == codes.Canceled {
		return true
	}
	text := status.Convert(err).Message()
	return strings.Contains(text, "timeout") || strings.Contains(text, "deadline exceeded")
}

// Garbled reports whether a call failed because the server has accepted the connection but did not speak HTTP/2 in
// plain text. Servers that expect TLS fail in this way.
func Garbled(err error) bool {
	return strings.Contains(status.Convert(err).Message(), "server preface")
}

// BadCertificate reports whether a call failed because the server's certificate did not pass verification. Other
// failures of a TLS handshake may be transient. gRPC keeps only the text of [tls.CertificateVerificationError].
func BadCertificate(err error) bool {
	return strings.Contains(status.Convert(err).Message(), "tls: failed to verify certificate: ")
}

// Encrypted reports whether a server speaks TLS, which helps to explain why a plain-text connection has failed. It
// opens a separate connection for the handshake and sends no data over it. It returns false if the connection would go
// through a proxy.
func (t Transport) Encrypted(ctx context.Context, address string) bool {
	if t.Dialer == nil {
		if ProxyOf(address) != "" {
			return false
		}
		t.Dialer = new(net.Dialer)
	}
	conn, err := t.DialContext(ctx, "tcp", address)
	if err != nil {
		return false
	}
	defer conn.Close()
	// The certificate is not verified, because the connection carries no data.
	err = tls.Client(conn, &tls.Config{InsecureSkipVerify: true, NextProtos: []string{"h2"}}).HandshakeContext(ctx)
	var alert tls.AlertError
	return err == nil || errors.As(err, &alert)
}
