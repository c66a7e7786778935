//go:build overlay

package overlay

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/health"
	"google.golang.org/grpc/health/grpc_health_v1"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
)

// errRealResolver shows that a name has left the run. No query is sent.
var errRealResolver = errors.New("the test has no resolver")

func init() {
	net.DefaultResolver = &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) {
		return nil, errRealResolver
	}}
}

func TestConnectionsAreTCPConns(t *testing.T) {
	withHost(t, func(w *simtest.World) {
		w.Host("echo", serveTCP(echo))
		c := dialTCP(w, "echo:7")
		w.NoErr(errors.Join(c.SetNoDelay(true), c.SetLinger(0), c.SetKeepAlivePeriod(time.Second)))
		raw, err := c.SyscallConn()
		w.NoErr(err)
		w.NoErr(raw.Control(func(uintptr) { w.Errorf("a simulated socket has no descriptor") }))

		w.NoErr(c.SetReadDeadline(time.Now().Add(time.Second)))
		require.ErrorIs(w, errorOf(c.Read(make([]byte, 1))), os.ErrDeadlineExceeded)
		w.NoErr(c.SetDeadline(time.Time{}))
		w.NoErr(errorOf((&net.Buffers{[]byte("a"), []byte("b")}).WriteTo(c)))
		w.NoErr(c.CloseWrite())
		echoed, err := io.ReadAll(c)
		w.NoErr(err)
		require.Equal(w, "ab", string(echoed))
		w.NoErr(c.Close())
		require.ErrorIs(w, errorOf(c.Write(echoed)), net.ErrClosed)

		l, err := net.ListenTCP("tcp", nil)
		w.NoErr(err)
		w.NoErr(l.SetDeadline(time.Now().Add(time.Second)))
		require.ErrorIs(w, errorOf(l.Accept()), os.ErrDeadlineExceeded)
		w.NoErr(l.Close())
		require.ErrorIs(w, errorOf(l.Accept()), net.ErrClosed)
	})
}

func TestCopyBetweenConnectionsAndFiles(t *testing.T) {
	dir, text := t.TempDir(), strings.Repeat("data", 1000)
	require.NoError(t, os.WriteFile(filepath.Join(dir, "in"), []byte(text), 0o600))
	withHost(t, func(w *simtest.World) {
		w.Host("echo", serveTCP(echo))
		c := dialTCP(w, "echo:7")
		in, err := os.Open(filepath.Join(dir, "in"))
		w.NoErr(err)
		out, err := os.Create(filepath.Join(dir, "out"))
		w.NoErr(err)
		w.NoErr(errors.Join(errorOf(c.ReadFrom(in)), c.CloseWrite(), errorOf(out.ReadFrom(c)), in.Close(), out.Close()))
		copied, err := os.ReadFile(out.Name())
		w.NoErr(err)
		require.Equal(w, text, string(copied))
	})
}

func serveGRPC(context.Context) error {
	l, err := net.Listen("tcp", ":9090")
	if err != nil {
		return err
	}
	s := grpc.NewServer()
	grpc_health_v1.RegisterHealthServer(s, health.NewServer())
	return s.Serve(l.(*net.TCPListener))
}

func dialGRPC(w *simtest.World, target string) (check func(context.Context) error, _ io.Closer) {
	c, err := grpc.NewClient(target, grpc.WithTransportCredentials(insecure.NewCredentials()))
	w.NoErr(err)
	return func(ctx context.Context) error {
		return errorOf(grpc_health_v1.NewHealthClient(c).Check(ctx, &grpc_health_v1.HealthCheckRequest{}))
	}, c
}

func TestGRPCByName(t *testing.T) {
	withHost(t, func(w *simtest.World) {
		w.Host("shop-1", serveGRPC)
		check, c := dialGRPC(w, "shop-1:9090")
		defer c.Close()
		w.NoErr(check(w.Context()))
	})
}

func TestNamesStayInsideTheRun(t *testing.T) {
	withHost(t, func(w *simtest.World) {
		hosts, err := net.LookupHost("idle")
		w.NoErr(err)
		require.Equal(w, []string{"10.0.0.2"}, hosts)
		_, _, srvErr := net.LookupSRV("http", "tcp", "shop.invalid")
		for i, err := range []error{
			errorOf(net.LookupHost("shop.invalid")), errorOf(net.LookupIP("shop.invalid")), srvErr,
			errorOf(net.LookupTXT("shop.invalid")), errorOf(net.LookupMX("shop.invalid")), errorOf(net.LookupNS("shop.invalid")),
			errorOf(net.LookupCNAME("shop.invalid")), errorOf(net.LookupAddr("10.0.0.2")),
		} {
			var dns *net.DNSError
			require.ErrorAs(w, err, &dns, i)
			require.True(w, dns.IsNotFound, "%d: %v", i, err)
		}
		require.ErrorContains(w, errorOf(net.ListenPacket("udp", "localhost:0")), "only TCP")
		require.ErrorContains(w, errorOf(net.Listen("unix", filepath.Join(t.TempDir(), "s"))), "only TCP")
		require.Error(w, errorOf(new(net.Resolver).LookupPort(w.Context(), "tcp", "finger")), "only the system knows it")
	})
}

func TestEachHostHasItsOwnIdentity(t *testing.T) {
	withHost(t, func(w *simtest.World) {
		for i, name := range []string{"a", "b"} {
			inHost(w, name, func() {
				hostname, err := os.Hostname()
				w.NoErr(err)
				require.Equal(w, name, hostname)
				eth, err := net.InterfaceByName("eth0")
				w.NoErr(err)
				require.Equal(w, net.HardwareAddr{2, 0, 10, 0, 0, byte(3 + i)}, eth.HardwareAddr)
				addrs, err := eth.Addrs()
				w.NoErr(err)
				ips, err := net.LookupIP(name)
				w.NoErr(err)
				require.Equal(w, ips[0].String()+"/8", addrs[0].String())

				l, err := net.Listen("tcp", "localhost:80")
				w.NoErr(err)
				go http.Serve(l, answer(name))
				requireGet(w, "http://localhost", name)
				require.ErrorIs(w, errorOf(get("http://a")), syscall.ECONNREFUSED)
			})
		}
	})
}

func TestHostReachesServersOfTheTest(t *testing.T) {
	withHost(t, func(w *simtest.World) {
		plain, secure := httptest.NewServer(answer("plain")), httptest.NewTLSServer(answer("secure"))
		defer plain.Close()
		defer secure.Close()
		named := &http.Server{Handler: answer("named")}
		defer named.Close()
		go named.ListenAndServe()
		inHost(w, "shop", func() {
			own := httptest.NewServer(answer("own"))
			requireGet(w, own.URL, "own")
			requireGet(w, plain.URL, "plain")
			requireGet(w, "http://simtest", "named")
			body, err := getWith(secure.Client(), secure.URL)
			w.NoErr(err)
			require.Equal(w, "secure", body)
		})
	})
}

// Package net/http reads the variables once, so no test may use a proxy function before.
func init() { _ = os.Setenv("HTTP_PROXY", "http://proxy.invalid") }

func TestProxyVariablesAreIgnored(t *testing.T) {
	withHost(t, func(w *simtest.World) {
		w.Host("shop", func(context.Context) error { return http.ListenAndServe("", answer("shop")) })
		requireGet(w, "http://shop", "shop")
	})
}

func TestDialOfTheTestWaitsForASlowStart(t *testing.T) {
	withHost(t, func(w *simtest.World) {
		w.Host("shop", func(context.Context) error {
			time.Sleep(50 * time.Second)
			return http.ListenAndServe(":80", answer("shop"))
		})
		inHost(w, "other", func() { require.ErrorIs(w, errorOf(get("http://shop")), syscall.ECONNREFUSED) })
		requireGet(w, "http://shop", "shop")
		began := time.Now()
		require.ErrorIs(w, errorOf(get("http://idle")), syscall.ECONNREFUSED)
		require.InDelta(w, time.Minute, time.Since(began), float64(time.Second))
		w.Go("task", func(context.Context) error {
			began := time.Now()
			require.ErrorIs(w, errorOf(get("http://idle")), syscall.ECONNREFUSED)
			require.Less(w, time.Since(began), time.Millisecond)
			return nil
		})
	})
}

func TestFaultsOfConnectionsShrinkToOneLine(t *testing.T) {
	test := func(w *simtest.World) {
		w.Host("shop", func(context.Context) error { return http.ListenAndServe(":80", answer("shop")) })
		w.Go("buyer", func(context.Context) error {
			for range 10 {
				client := http.Client{Timeout: time.Second}
				resp, err := client.Post("http://shop", "", nil)
				if err != nil {
					return err
				}
				w.NoErr(resp.Body.Close())
			}
			return nil
		})
	}
	for line, cfg := range map[string]sim.Config{"a connection breaks": onlyCuts, "a connection delays": onlyStalls} {
		failed := trySeeds(t, cfg, 20, test)
		require.NotEmpty(t, failed, line)
		small := simtest.Shrink(t, cfg, failed[0].Transcript, 200, testOf(test))
		require.Equal(t, 1, small.Len(), small)
		require.Contains(t, small.String(), line)
	}
}

func TestHashCoversWritesToConnections(t *testing.T) {
	hashOf := func(text string) uint64 {
		return simtest.Try(t, sim.Config{}, 0, testOf(func(w *simtest.World) {
			w.Host("echo", serveTCP(func(*net.TCPConn) {}))
			w.NoErr(errorOf(io.WriteString(dialTCP(w, "echo:7"), text)))
		})).Hash
	}
	require.Equal(t, hashOf("a"), hashOf("a"))
	require.NotEqual(t, hashOf("a"), hashOf("b"))
}
