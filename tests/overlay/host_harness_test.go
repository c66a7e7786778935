//go:build overlay

package overlay

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
)

var (
	onlyKills  = sim.Config{Faults: sim.FaultsOf(sim.FaultKill)}
	onlyStalls = sim.Config{Faults: sim.FaultsOf(sim.FaultStall)}
	onlyCuts   = sim.Config{Faults: sim.FaultsOf(sim.FaultCutOff)}
)

func testOf(f func(*simtest.World)) simtest.Test {
	return func(w *simtest.World, _ *app.Client) { f(w) }
}

// trySeeds runs a test with some seeds, and returns the runs that fail.
func trySeeds(t *testing.T, cfg sim.Config, n uint64, test func(*simtest.World)) (failed []*simtest.Result) {
	for seed := range n {
		if r := simtest.Try(t, cfg, seed, testOf(test)); r.Failed() {
			failed = append(failed, r)
		}
	}
	return failed
}

// requirePasses runs a test with some seeds. The second run finds what the first has left in a package's variables.
func requirePasses(t *testing.T, cfg sim.Config, n uint64, test func(*simtest.World)) {
	t.Helper()
	for _, r := range trySeeds(t, cfg, n, test) {
		require.Fail(t, "a run has failed", "%v\n%s", r.Failures, r.Transcript)
	}
}

// withHost runs a test twice without faults, beside a host named "idle" that does nothing.
func withHost(t *testing.T, test func(*simtest.World)) {
	t.Helper()
	requirePasses(t, sim.Config{}, 2, func(w *simtest.World) {
		w.Host("idle", idle)
		test(w)
	})
}

func idle(context.Context) error { select {} }

// inHost runs f on a host, and waits for it.
func inHost(w *simtest.World, name string, f func()) {
	done := make(chan struct{})
	w.Host(name, func(ctx context.Context) error {
		f()
		close(done)
		return idle(ctx)
	})
	<-done
}

func get(url string) (string, error) { return getWith(http.DefaultClient, url) }

func getWith(client *http.Client, url string) (string, error) {
	resp, err := client.Get(url)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	return string(body), err
}

func requireGet(w *simtest.World, url, want string) {
	body, err := get(url)
	w.NoErr(err)
	require.Equal(w, want, body)
}

func answer(text string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, text) }
}

// keepCalling starts a task that gives a host's HTTP server writes at which faults can strike.
func keepCalling(w *simtest.World, url string) {
	w.Go("caller", func(context.Context) error {
		for range 10 {
			_, _ = get(url)
			time.Sleep(time.Second)
		}
		return nil
	})
}

// serveTCP returns a host's main function that handles each connection to port 7 on a goroutine of its own.
func serveTCP(handle func(*net.TCPConn)) func(context.Context) error {
	return func(context.Context) error {
		l, err := net.ListenTCP("tcp", &net.TCPAddr{Port: 7})
		for err == nil {
			var c *net.TCPConn
			if c, err = l.AcceptTCP(); err == nil {
				go func() {
					defer c.Close()
					handle(c)
				}()
			}
		}
		return err
	}
}

func echo(c *net.TCPConn) { _, _ = io.Copy(c, c) }

func dialTCP(w *simtest.World, address string) *net.TCPConn {
	c, err := net.Dial("tcp", address)
	w.NoErr(err)
	return c.(*net.TCPConn)
}

func errorOf[T any](_ T, err error) error { return err }
