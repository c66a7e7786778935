//go:build overlay

package overlay

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"math/big"
	"net"
	"net/http"
	"net/netip"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
)

// The programs in this file are correct. Each would fail under a fault that is stronger than the simulator's.

func checkCorrect(t *testing.T, test func(*simtest.World)) {
	t.Helper()
	simtest.Check(t, sim.Config{}, testOf(test))
}

// requireSoon requires that a condition holds at one of some attempts, a second apart.
func requireSoon(w *simtest.World, attempts int, holds func() bool) {
	for range attempts {
		if holds() {
			return
		}
		time.Sleep(time.Second)
	}
	w.Errorf("%d attempts have failed", attempts)
}

// serveHTTP returns a host's main function that serves port 80 until its context ends.
func serveHTTP(handler http.HandlerFunc) func(context.Context) error {
	return func(ctx context.Context) error {
		server := &http.Server{Addr: ":80", Handler: handler}
		context.AfterFunc(ctx, func() { _ = server.Close() })
		return server.ListenAndServe()
	}
}

// queryThrough returns a handler that uses a pool of two connections without timeouts, as many database drivers do.
func queryThrough(address string) http.HandlerFunc {
	pool := make(chan net.Conn, 2)
	pool <- nil
	pool <- nil
	return func(rw http.ResponseWriter, r *http.Request) {
		var c net.Conn
		select {
		case c = <-pool:
		case <-r.Context().Done():
			return
		}
		var err error
		if c == nil {
			c, err = net.Dial("tcp", address)
		}
		if err == nil {
			_, _ = io.WriteString(c, "query")
			if _, err = io.ReadFull(c, make([]byte, 5)); err != nil {
				_ = c.Close()
			}
		}
		if err != nil {
			c = nil
			rw.WriteHeader(http.StatusBadGateway)
		}
		pool <- c
	}
}

func TestCorrectPoolWithoutTimeouts(t *testing.T) {
	checkCorrect(t, func(w *simtest.World) {
		w.Host("db", serveTCP(echo))
		w.Host("web", func(context.Context) error {
			return http.ListenAndServe(":80", http.TimeoutHandler(queryThrough("db:7"), time.Second, ""))
		})
		w.Go("user", func(context.Context) error {
			for range 12 {
				succeeds(2*time.Second, "http://web")
				time.Sleep(300 * time.Millisecond)
			}
			return nil
		})
		w.Wait()
		requireSoon(w, 10, func() bool { return succeeds(2*time.Second, "http://web") })
	})
}

// By default a gRPC client sends no pings, so it keeps a silent connection until TCP ends it.
func TestCorrectGRPCClientWithDefaults(t *testing.T) {
	checkCorrect(t, func(w *simtest.World) {
		var answers atomic.Int64
		w.Host("back", serveGRPC)
		w.Host("front", func(ctx context.Context) error {
			check, c := dialGRPC(w, "back:9090")
			for ; ctx.Err() == nil; time.Sleep(2 * time.Second) {
				call, cancel := context.WithTimeout(ctx, 2*time.Second)
				if check(call) == nil {
					answers.Add(1)
				}
				cancel()
			}
			return c.Close()
		})
		faultsLast(w, 10*time.Second)
		w.Wait()
		before := answers.Load()
		requireSoon(w, 60, func() bool { return answers.Load() > before })
	})
}

// A long poll has no timeout, and relies on TCP's keep-alive.
func TestCorrectLongPollWithoutTimeout(t *testing.T) {
	checkCorrect(t, func(w *simtest.World) {
		var published, seen atomic.Int64
		w.Host("config", serveHTTP(func(rw http.ResponseWriter, r *http.Request) {
			for r.FormValue("after") == fmt.Sprint(published.Load()) && r.Context().Err() == nil {
				time.Sleep(time.Second)
			}
			fmt.Fprint(rw, published.Load())
		}))
		w.Host("follower", func(context.Context) error {
			for ; ; time.Sleep(200 * time.Millisecond) {
				var version int64
				body, _ := get(fmt.Sprint("http://config/?after=", seen.Load()))
				if _, err := fmt.Sscan(body, &version); err == nil {
					seen.Store(version)
				}
			}
		})
		w.Go("operator", func(context.Context) error {
			for published.Add(1) < 6 {
				time.Sleep(time.Second)
			}
			return nil
		})
		w.Wait()
		requireSoon(w, 60, func() bool { return seen.Load() == published.Load() })
	})
}

// A minute is twice the longest lag or partition.
func TestCorrectCallerThatRetriesForAMinute(t *testing.T) {
	works := func(timeout time.Duration, url string) bool {
		resp, err := (&http.Client{Timeout: timeout}).Get(url)
		return err == nil && resp.Body.Close() == nil && resp.StatusCode == http.StatusOK
	}
	checkCorrect(t, func(w *simtest.World) {
		w.Host("back", serveHTTP(answer("")))
		w.Host("gate", serveHTTP(func(rw http.ResponseWriter, _ *http.Request) {
			if !works(time.Second, "http://back") {
				rw.WriteHeader(http.StatusBadGateway)
			}
		}))
		w.Go("user", func(context.Context) error {
			for range 6 {
				for began := time.Now(); !works(2*time.Second, "http://gate"); time.Sleep(time.Second) {
					require.LessOrEqual(w, time.Since(began), time.Minute)
				}
			}
			return nil
		})
	})
}

func TestCorrectSingleReadOfAShortAnswer(t *testing.T) {
	checkCorrect(t, func(w *simtest.World) {
		w.Host("server", serveTCP(func(c *net.TCPConn) { _, _ = io.WriteString(c, "pong\n") }))
		keepDialing(w, "server", 100*time.Millisecond, func(c net.Conn) {
			reply := make([]byte, 64)
			if n, err := c.Read(reply); err == nil {
				require.Equal(w, "pong\n", string(reply[:n]))
			}
		})
	})
}

// The service keeps its webhooks away from private addresses, and the test cannot choose the customer's address.
func TestCorrectGuardInDialerControl(t *testing.T) {
	dialer := &net.Dialer{Control: func(_, address string, _ syscall.RawConn) error {
		if netip.MustParseAddrPort(address).Addr().IsPrivate() {
			return errors.New("the address is private")
		}
		return nil
	}}
	client := &http.Client{Timeout: time.Second, Transport: &http.Transport{DialContext: dialer.DialContext}}
	checkCorrect(t, func(w *simtest.World) {
		w.Host("customer.example", serveHTTP(answer("")))
		w.Host("sender", func(context.Context) error {
			for ; ; time.Sleep(time.Second) {
				w.Sometimes("a webhook is delivered", errorOf(getWith(client, "http://customer.example")) == nil)
			}
		})
		faultsLast(w, 3*time.Second)
	})
}

// The test takes time.Now on all hosts for the true time.
func TestCorrectHistoryWithTimesOfHosts(t *testing.T) {
	checkCorrect(t, func(w *simtest.World) {
		var charged, shipped [3]atomic.Int64
		order := func(r *http.Request) byte { return r.URL.Path[1] - '0' }
		w.Host("bank", serveHTTP(func(_ http.ResponseWriter, r *http.Request) {
			charged[order(r)].CompareAndSwap(0, time.Now().UnixNano())
		}))
		w.Host("shop", serveHTTP(func(_ http.ResponseWriter, r *http.Request) {
			if succeeds(time.Second, "http://bank"+r.URL.Path) {
				shipped[order(r)].Store(time.Now().UnixNano())
			}
		}))
		w.Go("user", func(context.Context) error {
			for i := range shipped {
				time.Sleep(100 * time.Millisecond)
				succeeds(time.Second, fmt.Sprint("http://shop/", i))
			}
			return nil
		})
		w.Wait()
		for i := range shipped {
			if at := shipped[i].Load(); at != 0 {
				require.GreaterOrEqual(w, at, charged[i].Load())
			}
		}
	})
}

func TestCorrectUseOfAHostsTime(t *testing.T) {
	checkCorrect(t, func(w *simtest.World) {
		var der []byte
		inHost(w, "server", func() {
			go http.ListenAndServe(":80", answer(""))
			public, private, err := ed25519.GenerateKey(rand.Reader)
			w.NoErr(err)
			c := &x509.Certificate{SerialNumber: big.NewInt(1), NotBefore: time.Now(), NotAfter: time.Now().Add(time.Hour)}
			der, err = x509.CreateCertificate(rand.Reader, c, c, public, private)
			w.NoErr(err)
			db, err := tikvx.Open(w.Context(), nil)
			w.NoErr(err)
			w.NoErr((&shop{db: db}).add(w.Context(), "kettle")) // it has a deadline
		})
		c, err := x509.ParseCertificate(der)
		w.NoErr(err)
		roots := x509.NewCertPool()
		roots.AddCert(c)
		w.NoErr(errorOf(c.Verify(x509.VerifyOptions{Roots: roots})))
		w.Host("web", serveHTTP(answer("")))
		keepCalling(w, "http://web")
	})
}
