//go:build overlay

package overlay

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"flag"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"regexp"
	"runtime"
	"runtime/debug"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
)

var serviceSeeds = flag.Uint64("service-seeds", 50, "the seeds of the tests of memory, and of the shop's hashes")

// testCertificate is that of package httptest, which is valid for example.com since 1970.
var testCertificate = func() tls.Certificate {
	s := httptest.NewUnstartedServer(nil)
	s.StartTLS()
	defer s.Close()
	return s.TLS.Certificates[0]
}()

// services has a gateway with TLS, for HTTP/1 and HTTP/2, that calls a gRPC service and the cluster.
func services(w *simtest.World) {
	w.Host("stock", serveGRPC)
	w.Host("example.com", func(ctx context.Context) error {
		db, err := tikvx.Open(ctx, nil, tikvx.WithDefaultTimeout(time.Second))
		if err != nil {
			return err
		}
		check, c := dialGRPC(w, "stock:9090")
		defer c.Close()
		server := &http.Server{
			TLSConfig: &tls.Config{Certificates: []tls.Certificate{testCertificate}}, ErrorLog: log.New(io.Discard, "", 0),
			Handler: http.HandlerFunc(func(rw http.ResponseWriter, r *http.Request) {
				fmt.Fprint(rw, check(r.Context()) == nil, tikvx.OutcomeOf((&shop{db: db}).add(r.Context(), "kettle")))
			}),
		}
		context.AfterFunc(ctx, func() { _ = server.Close() })
		return server.ListenAndServeTLS("", "")
	})
	roots := x509.NewCertPool()
	roots.AddCert(testCertificate.Leaf)
	for buyer := range 4 {
		transport := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, ForceAttemptHTTP2: buyer == 0}
		w.Go("buyer", func(context.Context) error {
			for range 3 {
				body, _ := getWith(&http.Client{Transport: transport, Timeout: 5 * time.Second}, "https://example.com")
				w.Sometimes("an order succeeds", body == "true committed")
				time.Sleep(100 * time.Millisecond)
			}
			return nil
		})
	}
}

func TestServicesRepeat(t *testing.T) {
	if *process >= 0 {
		for i := range uint64(seeds) {
			seed := (i + uint64(*process)*seeds/2) % seeds
			r := simtest.Try(t, allFaults, seed, testOf(services))
			require.Empty(t, r.Failures, seed)
			fmt.Printf("run %d: %x\n", seed, r.Hash)
		}
		return
	}
	var runs [2][]string
	for i := range runs {
		cmd := exec.Command(os.Args[0], "-test.run=^TestServicesRepeat$", fmt.Sprint("-process=", i))
		cmd.Env = append(os.Environ(), fmt.Sprint("GOMAXPROCS=", 1+3*i), fmt.Sprint("GOGC=", 400>>(4*i)))
		out, err := cmd.CombinedOutput()
		require.NoError(t, err, "%s", out)
		runs[i] = slices.Sorted(slices.Values(regexp.MustCompile(`(?m)^run .*`).FindAllString(string(out), -1)))
	}
	require.Len(t, runs[0], seeds)
	require.Equal(t, runs[0], runs[1])
}

func TestServicesPass(t *testing.T) { simtest.Check(t, allFaults, testOf(services)) }

// A run's frozen goroutines would keep megabytes.
func TestServicesKeepNoMemory(t *testing.T) {
	inUse := func() int64 {
		debug.FreeOSMemory()
		var m runtime.MemStats
		runtime.ReadMemStats(&m)
		return int64(m.HeapInuse + m.StackInuse)
	}
	requirePasses(t, allFaults, 5, services)
	before := inUse()
	requirePasses(t, allFaults, *serviceSeeds, services)
	perSeed := (inUse() - before) / int64(*serviceSeeds)
	t.Logf("a seed keeps %d kB", perSeed>>10)
	require.Less(t, perSeed, int64(150<<10))
}

// A server keeps its connections in a map of pointers, and closing a TLS connection writes to it.
func TestServerClosesItsConnectionsInAFixedOrder(t *testing.T) {
	roots := x509.NewCertPool()
	roots.AddCert(testCertificate.Leaf)
	test := testOf(func(w *simtest.World) {
		server := &http.Server{TLSConfig: &tls.Config{Certificates: []tls.Certificate{testCertificate}}}
		inHost(w, "example.com", func() { go server.ListenAndServeTLS("", "") })
		for range 20 {
			w.NoErr(errorOf(tls.Dial("tcp", "example.com:443", &tls.Config{RootCAs: roots})))
		}
		time.Sleep(time.Second)
		w.NoErr(server.Close())
	})
	first := simtest.Try(t, sim.Config{}, 0, test)
	require.Empty(t, first.Failures)
	for range 3 {
		require.Equal(t, first.Hash, simtest.Try(t, sim.Config{}, 0, test).Hash)
	}
}
