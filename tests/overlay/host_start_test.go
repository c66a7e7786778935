//go:build overlay

package overlay

import (
	"context"
	"errors"
	"expvar"
	"fmt"
	"net/http"
	"os"
	"os/signal"
	"runtime"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"
	"weak"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
)

// killedOnce runs a host whose first start calls first, and whose second start calls second, beside a task whose
// requests let kills strike. It returns after the faults have ended, and reports whether the host has started again.
func killedOnce(w *simtest.World, first, second func(context.Context)) (killed bool) {
	var starts atomic.Int64
	w.Host("shop", func(ctx context.Context) error {
		switch starts.Add(1) {
		case 1:
			first(ctx)
		case 2:
			second(ctx)
		}
		return http.ListenAndServe(":80", answer("shop"))
	})
	keepCalling(w, "http://shop")
	w.Wait()
	requireGet(w, "http://shop", "shop")
	return starts.Load() > 1
}

// checkKills runs a test under kills, and requires that it has met one.
func checkKills(t *testing.T, test func(*simtest.World) (killed bool)) {
	t.Helper()
	kills := 0
	requirePasses(t, onlyKills, 30, func(w *simtest.World) {
		if test(w) {
			kills++
		}
	})
	require.Greater(t, kills, 1)
}

func TestKillStopsEverything(t *testing.T) {
	checkKills(t, func(w *simtest.World) bool {
		var shared sync.Mutex
		var replaced atomic.Bool
		later, cancel := context.WithCancel(w.Context())
		defer cancel()
		mustBeAlive := func(what string) {
			if replaced.Load() {
				panic(what + " of a dead start runs")
			}
		}
		testsTimer := make(chan bool, 1)
		context.AfterFunc(later, func() { testsTimer <- true })
		killed := killedOnce(w, func(context.Context) {
			shared.Lock()
			go func() {
				defer mustBeAlive("a deferred function")
				for range time.Tick(time.Second) {
					mustBeAlive("a goroutine")
				}
			}()
			go func() { shared.Lock(); mustBeAlive("a waiter for a mutex") }()
			time.AfterFunc(5*time.Minute, func() { mustBeAlive("a timer") })
			context.AfterFunc(later, func() { mustBeAlive("a function of a context") })
		}, func(context.Context) {
			replaced.Store(true)
			require.True(w, shared.TryLock())
			shared.Unlock()
			cancel()
		})
		if killed {
			time.Sleep(5 * time.Minute)
			<-testsTimer
		}
		return killed
	})
}

func TestDeadStartTakesNoMessage(t *testing.T) {
	checkKills(t, func(w *simtest.World) bool {
		jobs, ended := make(chan int), make(chan struct{})
		killed := killedOnce(w, func(context.Context) {
			go func() { <-jobs }()
			go func() { <-ended }()
		}, func(context.Context) {})
		close(ended)
		select {
		case jobs <- 1:
			require.False(w, killed)
		default:
			require.True(w, killed)
		}
		return killed
	})
}

// The ticker would otherwise cost real time for the rest of the run.
func TestDeadStartsTickerStops(t *testing.T) {
	checkKills(t, func(w *simtest.World) bool {
		var ticker atomic.Pointer[time.Ticker]
		killed := killedOnce(w, func(context.Context) { ticker.Store(time.NewTicker(time.Second)) }, func(context.Context) {})
		ticks, end := 0, time.After(10*time.Second)
		for {
			select {
			case <-ticker.Load().C:
				ticks++
			case <-end:
				require.Equal(w, killed, ticks <= 1, ticks)
				return killed
			}
		}
	})
}

func TestDeadStartsMemoryIsFreed(t *testing.T) {
	type server struct {
		sync.WaitGroup
		sync.Mutex
		jobs chan *server
	}
	var servers []weak.Pointer[server]
	before := runtime.NumGoroutine()
	withHost(t, func(w *simtest.World) {
		inHost(w, "shop", func() {
			s := &server{jobs: make(chan *server)}
			servers = append(servers, weak.Make(s))
			s.Go(func() { s.jobs <- s })
			s.Lock()
			go s.Wait()
			go s.Lock()
			time.Sleep(time.Second)
		})
	})
	runtime.GC()
	for _, s := range servers {
		require.Nil(t, s.Value())
	}
	require.Less(t, runtime.NumGoroutine(), before+3)
}

func TestTerminationIsGraceful(t *testing.T) {
	graceful, hard := 0, 0
	checkKills(t, func(w *simtest.World) bool {
		var signalled, restarted atomic.Pointer[time.Time]
		now := func() *time.Time { t := time.Now(); return &t }
		stopped, others := make(chan os.Signal, 1), make(chan os.Signal, 1)
		killed := killedOnce(w, func(ctx context.Context) {
			signal.Notify(others, os.Interrupt)
			signal.Notify(stopped, syscall.SIGTERM)
			signal.Stop(stopped)
			notified, _ := signal.NotifyContext(context.Background(), syscall.SIGTERM)
			go func() {
				<-notified.Done()
				<-ctx.Done()
				signalled.Store(now())
			}()
		}, func(context.Context) { restarted.Store(now()) })
		require.Zero(w, len(stopped)+len(others))
		if at := signalled.Load(); at != nil {
			graceful++
			require.GreaterOrEqual(w, restarted.Load().Sub(*at), 30*time.Second)
		} else if killed {
			hard++
		}
		return killed
	})
	require.NotZero(t, graceful)
	require.NotZero(t, hard)
}

func TestHostThatEndsBeforeAnyFaultFailsTheRun(t *testing.T) {
	for want, main := range map[string]func(context.Context) error{
		"error: shop returns before":                func(context.Context) error { return nil },
		`error: shop returns the error "no" before`: func(context.Context) error { return errors.New("no") },
		"error: shop exits with status 0 before":    func(context.Context) error { os.Exit(0); return nil },
		"panic: shop: in main":                      func(context.Context) error { panic("in main") },
		"panic: shop: in a goroutine":               func(context.Context) error { go panic("in a goroutine"); select {} },
		"panic: shop: in a timer": func(context.Context) error {
			time.AfterFunc(time.Millisecond, func() { panic("in a timer") })
			select {}
		},
	} {
		failed := trySeeds(t, sim.Config{}, 1, func(w *simtest.World) {
			w.Host("shop", main)
			time.Sleep(time.Second)
		})
		require.Len(t, failed, 1, want)
		require.Len(t, failed[0].Failures, 1, want)
		require.Contains(t, failed[0].Failures[0].String(), want)
	}
}

func TestHostThatKeepsExitingDoesNotKeepTheRunGoing(t *testing.T) {
	failed := trySeeds(t, onlyKills, 20, func(w *simtest.World) {
		var starts atomic.Int64
		w.Host("shop", func(context.Context) error {
			if starts.Add(1) > 1 {
				return errors.New("the stored state is invalid")
			}
			return http.ListenAndServe(":80", answer("shop"))
		})
		w.Go("buyer", func(context.Context) error {
			for served := 0; served < 10; time.Sleep(time.Second) {
				if errorOf(get("http://shop")) == nil {
					served++
				}
			}
			return nil
		})
	})
	require.NotEmpty(t, failed)
	require.Contains(t, failed[0].Failures[0].Text, "buyer has not ended")
}

var sharedTransport = func() *http.Transport {
	t := &http.Transport{}
	t.RegisterProtocol("file", http.NewFileTransport(http.Dir("testdata")))
	return t
}()

var _ = expvar.Handler // its package registers a pattern of the default mux in init

func TestEachStartHasItsOwnHTTPDefaults(t *testing.T) {
	withHost(t, func(w *simtest.World) {
		client := &http.Client{Transport: sharedTransport}
		for _, name := range []string{"front", "back"} {
			w.Host(name, func(context.Context) error {
				http.Handle("/", answer(name))
				http.HandleFunc("/port", func(rw http.ResponseWriter, r *http.Request) { fmt.Fprint(rw, r.RemoteAddr) })
				http.HandleFunc("/other", func(rw http.ResponseWriter, _ *http.Request) {
					port, _ := getWith(client, "http://back/port")
					fmt.Fprint(rw, port)
				})
				return http.ListenAndServe(":80", nil)
			})
		}
		requireGet(w, "http://front", "front")
		requireGet(w, "http://back", "back")
		vars, err := get("http://back/debug/vars")
		w.NoErr(err)
		require.Contains(w, vars, "memstats")
		port := func() string {
			address, err := getWith(client, "http://back/port")
			w.NoErr(err)
			return address
		}
		own := port()
		requireGet(w, "http://front/other", "10.0.0.3:32768")
		require.Equal(w, own, port())
		client.CloseIdleConnections()
		require.NotEqual(w, own, port())
		w.NoErr(errorOf(getWith(client, "file:///")))
	})
}

func TestSignalHandlerWithoutAHost(t *testing.T) {
	requirePasses(t, sim.Config{}, 2, func(w *simtest.World) {
		ctx, stop := signal.NotifyContext(w.Context(), os.Interrupt)
		defer stop()
		w.NoErr(ctx.Err())
	})
}
