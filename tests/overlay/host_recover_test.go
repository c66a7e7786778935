//go:build overlay

package overlay

import (
	"context"
	"errors"
	"io"
	"log"
	"net"
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/net/http2"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
)

// httpServer is a way to serve a handler on port 7.
type httpServer struct {
	http2 bool
	serve func(*http.Server) error
}

var httpServers = map[string]httpServer{
	"HTTP/1": {false, (*http.Server).ListenAndServe},
	"HTTP/2": {true, (*http.Server).ListenAndServe},
	"HTTP/2 of x/net": {true, func(s *http.Server) error {
		return serveTCP(func(c *net.TCPConn) {
			//lint:ignore SA1019 applications still use this server
			new(http2.Server).ServeConn(c, &http2.ServeConnOpts{BaseConfig: s})
		})(context.Background())
	}},
}

// failuresOfRequest sends one request to a handler on the host "shop", and returns the failures of that run.
func (s httpServer) failuresOfRequest(t *testing.T, handler http.Handler) []simtest.Failure {
	var protocols http.Protocols
	protocols.SetHTTP1(!s.http2)
	protocols.SetUnencryptedHTTP2(s.http2)
	served := false
	r := simtest.Try(t, sim.Config{}, 0, testOf(func(w *simtest.World) {
		w.Host("shop", func(context.Context) error {
			return s.serve(&http.Server{
				Addr: ":7", Protocols: &protocols, ErrorLog: log.New(io.Discard, "", 0),
				Handler: http.HandlerFunc(func(rw http.ResponseWriter, r *http.Request) {
					served = r.ProtoAtLeast(2, 0) == s.http2
					handler.ServeHTTP(rw, r)
				}),
			})
		})
		_, _ = getWith(&http.Client{Transport: &http.Transport{Protocols: &protocols}}, "http://shop:7")
	}))
	require.True(t, served, "%v", r.Failures)
	return r.Failures
}

func dereferenceNil(_ http.ResponseWriter, r *http.Request) { r.Response.Body.Close() }

func TestRuntimeErrorInAHandlerFailsTheRun(t *testing.T) {
	for name, server := range httpServers {
		t.Run(name, func(t *testing.T) {
			failures := server.failuresOfRequest(t, http.HandlerFunc(dereferenceNil))
			require.Len(t, failures, 1)
			require.Contains(t, failures[0].String(), "panic: shop: in an HTTP handler: runtime error: invalid memory")
			require.Contains(t, failures[0].Text, "dereferenceNil")

			limited := http.TimeoutHandler(http.HandlerFunc(dereferenceNil), time.Second, "")
			require.Len(t, server.failuresOfRequest(t, limited), 1)
		})
	}
}

func TestRuntimeErrorInAHandlerOfTheTestFailsTheRun(t *testing.T) {
	failed := trySeeds(t, sim.Config{}, 1, func(w *simtest.World) {
		w.Host("idle", idle)
		mock := &http.Server{Addr: ":80", Handler: http.HandlerFunc(dereferenceNil), ErrorLog: log.New(io.Discard, "", 0)}
		defer mock.Close()
		go func() { _ = mock.ListenAndServe() }()
		_, _ = get("http://localhost")
	})
	require.Len(t, failed, 1)
	require.Contains(t, failed[0].Failures[0].String(), "panic: simtest: in an HTTP handler")
}

func TestHandlerMayPanicOnPurpose(t *testing.T) {
	for name, server := range httpServers {
		for _, value := range []any{http.ErrAbortHandler, errors.New("the bank is down"), "no"} {
			abort := http.HandlerFunc(func(http.ResponseWriter, *http.Request) { panic(value) })
			require.Empty(t, server.failuresOfRequest(t, abort), name)
		}
	}
}

func TestHandlerMayRecoverFromARuntimeError(t *testing.T) {
	for name, server := range httpServers {
		require.Empty(t, server.failuresOfRequest(t, http.HandlerFunc(func(rw http.ResponseWriter, r *http.Request) {
			defer func() { _ = recover() }()
			dereferenceNil(rw, r)
		})), name)
	}
}
