//go:build overlay

package overlay

import (
	"context"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/signal"
	"regexp"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
)

// shutDown returns a test that requires a clean shutdown of one host.
func shutDown(main func(context.Context) error, allowed ...string) func(*simtest.World) {
	return func(w *simtest.World) {
		w.RequireCleanShutdown()
		for _, function := range allowed {
			w.AllowLeaks(function)
		}
		w.Host("app", main)
	}
}

func awaitEvents() { <-make(chan string) }

func leakOnChannel(ctx context.Context) error {
	go awaitEvents()
	<-ctx.Done()
	return ctx.Err()
}

func TestCleanShutdownFindsAHostsLeak(t *testing.T) {
	for text, main := range map[string]func(context.Context) error{
		"awaitEvents": leakOnChannel,
		"for a mutex": func(ctx context.Context) error {
			var mu sync.Mutex
			mu.Lock()
			go mu.Lock()
			<-ctx.Done()
			return nil
		},
	} {
		failed := trySeeds(t, sim.Config{}, 1, shutDown(main))
		require.Len(t, failed, 1, text)
		require.Len(t, failed[0].Failures, 1, text)
		require.Contains(t, failed[0].Failures[0].Text, text)
		require.Contains(t, failed[0].Failures[0].Trace, "host_shutdown_test.go")
		requirePasses(t, sim.Config{}, 1, func(w *simtest.World) { w.Host("app", main) })
	}
}

func TestCleanShutdownAcceptsAnAllowedLeak(t *testing.T) {
	requirePasses(t, sim.Config{}, 2, shutDown(leakOnChannel, "awaitEvents"))
}

func TestCleanShutdownNamesAHostThatDoesNotReturn(t *testing.T) {
	failed := trySeeds(t, sim.Config{}, 1, shutDown(idle))
	require.Len(t, failed, 1)
	require.Equal(t, "app has not returned 30s after SIGTERM", failed[0].Failures[0].Text)
}

func TestCleanShutdownAcceptsAnExit(t *testing.T) {
	requirePasses(t, sim.Config{}, 2, shutDown(func(ctx context.Context) error {
		_ = leakOnChannel(ctx)
		os.Exit(1)
		return nil
	}))
}

func TestCleanShutdownReachesAHostThatIsStillStarting(t *testing.T) {
	requirePasses(t, sim.Config{}, 2, shutDown(func(context.Context) error {
		time.Sleep(time.Second)
		signals := make(chan os.Signal, 1)
		signal.Notify(signals, syscall.SIGTERM)
		<-signals
		return nil
	}))
}

// The replicas keep connections to each other, leave their clients open, and have a loop that ends late.
func TestCorrectReplicasShutDownCleanly(t *testing.T) {
	requirePasses(t, sim.Config{Faults: sim.AllFaults | sim.AppFaults}, 12, func(w *simtest.World) {
		w.RequireCleanShutdown()
		replica := func(peer string) func(context.Context) error {
			return func(ctx context.Context) error {
				db := w.Client("replica")
				server := &http.Server{Addr: ":80", Handler: answer("ok")}
				go func() { _ = server.ListenAndServe() }()
				go func() {
					for ctx.Err() == nil {
						_, _ = db.Get(ctx, []byte("settings"))
						_, _ = get("http://" + peer)
						time.Sleep(3 * time.Second)
					}
				}()
				<-ctx.Done()
				return server.Shutdown(context.Background())
			}
		}
		w.Host("a", replica("b"))
		w.Host("b", replica("a"))
		keepCalling(w, "http://a")
	})
}

func putKey(ctx context.Context, db *app.Client) error {
	return db.Update(ctx, func(_ context.Context, tx *app.Txn) error { return tx.Put([]byte("k"), []byte("v")) })
}

func TestCleanShutdownLetsCloseFinishALostCommit(t *testing.T) {
	requirePasses(t, onlyCuts, 30, func(w *simtest.World) {
		shutDown(func(ctx context.Context) error {
			db := w.Client("app")
			defer db.Close(context.Background())
			for ctx.Err() == nil {
				time.Sleep(2 * time.Second)
				_ = putKey(ctx, db)
			}
			return nil
		})(w)
		w.Go("user", func(context.Context) error { time.Sleep(5 * time.Second); return nil })
	})
}

func TestCleanShutdownNamesTheCallThatAHostWaitsIn(t *testing.T) {
	failed := trySeeds(t, sim.Config{}, 1, func(w *simtest.World) {
		shutDown(func(ctx context.Context) error {
			db := w.Client("app")
			<-ctx.Done()
			time.Sleep(30*time.Second - time.Microsecond)
			return putKey(context.Background(), db)
		})(w)
	})
	require.Len(t, failed, 1)
	require.Contains(t, failed[0].Failures[0].Text, "after SIGTERM\napp has not finished: ")
}

func TestPeersSeeTheSocketsOfAReturnedHostClosed(t *testing.T) {
	for name, use := range map[string]func(net.Conn){
		"read":  func(c net.Conn) { _, _ = io.Copy(io.Discard, c) },
		"write": func(c net.Conn) { _, _ = c.Write(make([]byte, 1<<20)) },
		"write later": func(c net.Conn) {
			time.Sleep(5 * time.Second)
			_, _ = c.Write(make([]byte, 1<<20))
		},
	} {
		t.Run(name, func(t *testing.T) {
			requirePasses(t, sim.Config{}, 1, func(w *simtest.World) {
				shutDown(func(ctx context.Context) error {
					l, err := net.Listen("tcp", ":7")
					w.NoErr(err)
					w.NoErr(errorOf(l.Accept()))
					<-ctx.Done()
					return nil
				})(w)
				w.Host("peer", func(ctx context.Context) error {
					use(dialTCP(w, "app:7"))
					<-ctx.Done()
					require.ErrorIs(w, errorOf(net.Dial("tcp", "app:7")), syscall.ECONNREFUSED)
					return nil
				})
				time.Sleep(time.Second)
			})
		})
	}
}

func TestCleanShutdownFindsAServerThatStillListens(t *testing.T) {
	failed := trySeeds(t, sim.Config{}, 1, func(w *simtest.World) {
		shutDown(func(ctx context.Context) error {
			go func() { _ = http.ListenAndServe(":80", answer("ok")) }()
			<-ctx.Done()
			return nil
		})(w)
		requireGet(w, "http://app", "ok")
	})
	require.Len(t, failed, 1)
	require.Contains(t, failed[0].Failures[0].Text, "a goroutine still waits here")
}

func TestExitAfterTheReturnHidesNoLeak(t *testing.T) {
	test := func(allowed ...string) func(*simtest.World) {
		return func(w *simtest.World) {
			w.Host("slow", func(ctx context.Context) error { <-ctx.Done(); time.Sleep(5 * time.Second); return nil })
			shutDown(func(ctx context.Context) error {
				defer time.AfterFunc(2*time.Second, func() { os.Exit(1) })
				return leakOnChannel(ctx)
			}, allowed...)(w)
		}
	}
	failed := trySeeds(t, sim.Config{}, 1, test())
	require.Len(t, failed, 1)
	require.Contains(t, failed[0].Failures[0].Text, "awaitEvents")
	requirePasses(t, sim.Config{}, 1, test("awaitEvents"))
}

func TestCleanShutdownNamesTheLineAtWhichMainWaits(t *testing.T) {
	var waits, started string
	for name, main := range map[string]func(*app.Client) error{
		"server": func(*app.Client) error {
			waits = nextLine()
			return http.ListenAndServe(":80", answer("ok"))
		},
		"sleep": func(*app.Client) error {
			waits = nextLine()
			time.Sleep(time.Hour)
			return nil
		},
		"client": func(db *app.Client) error {
			now, _ := db.Timestamp(context.Background())
			waits = nextLine()
			return errorOf(db.WaitForChange(context.Background(), app.SingleKey([]byte("settings")), now))
		},
	} {
		failed := trySeeds(t, sim.Config{}, 1, func(w *simtest.World) {
			w.RequireCleanShutdown()
			started = nextLine()
			w.Host("app", func(context.Context) error { return main(w.Client("app")) })
		})
		require.Len(t, failed, 1, name)
		trace := strings.Split(failed[0].Failures[0].Trace, "\n")
		require.Equal(t, waits, trace[0], name)
		require.Contains(t, trace, started, name)
	}
}

// withMock returns a test whose host calls a mock server during its shutdown.
func withMock(closesMock, leaksServer bool, allowed ...string) func(*simtest.World) {
	return func(w *simtest.World) {
		var mock *httptest.Server
		shutDown(func(ctx context.Context) error {
			if leaksServer {
				go func() { _ = http.ListenAndServe(":80", answer("ok")) }()
			}
			<-ctx.Done()
			requireGet(w, mock.URL, "ok")
			return nil
		}, allowed...)(w)
		mock = httptest.NewServer(answer("ok"))
		if closesMock {
			context.AfterFunc(w.Context(), mock.Close)
		}
	}
}

func TestAdviceForAnOpenMockHidesNoOtherLeak(t *testing.T) {
	failed := trySeeds(t, sim.Config{}, 1, withMock(false, false))
	require.Len(t, failed, 1)
	report := fmt.Sprint(failed[0].Failures)
	var advised []string
	for _, match := range regexp.MustCompile(`AllowLeaks\("(.*?)"\)`).FindAllStringSubmatch(report, -1) {
		advised = append(advised, match[1])
	}
	require.NotContains(t, report, "hostnet")
	requirePasses(t, sim.Config{}, 1, withMock(false, false, advised...))
	require.Len(t, trySeeds(t, sim.Config{}, 1, withMock(false, true, advised...)), 1, advised)

	require.Contains(t, report, "context.AfterFunc(w.Context(), mock.Close)")
	requirePasses(t, sim.Config{}, 2, withMock(true, false))
}

func TestHostThatHasReturnedCannotPanic(t *testing.T) {
	for name, arm := range map[string]func(){
		"timer": func() { time.AfterFunc(5*time.Second, func() { panic("the shutdown hangs") }) },
		"deferred function": func() {
			time.AfterFunc(5*time.Second, func() {
				defer func() { panic("the cleanup fails too") }()
				panic("the shutdown hangs")
			})
		},
		"handler": func() {
			server := &http.Server{Addr: ":80", Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				time.Sleep(5 * time.Second)
				_, _ = io.WriteString(w, r.TLS.ServerName) // panics, since the request has no TLS
			}), ErrorLog: log.New(io.Discard, "", 0)}
			go func() { _ = server.ListenAndServe() }()
			time.AfterFunc(2*time.Second, func() { _ = server.Close() })
		},
	} {
		test := func(shutdownTime time.Duration) func(*simtest.World) {
			return func(w *simtest.World) {
				shutDown(func(ctx context.Context) error { arm(); <-ctx.Done(); time.Sleep(shutdownTime); return nil })(w)
				w.Host("slow", func(context.Context) error {
					time.Sleep(100 * time.Millisecond)
					_, _ = get("http://app")
					time.Sleep(10 * time.Second)
					return nil
				})
				time.Sleep(time.Second)
			}
		}
		require.Empty(t, trySeeds(t, sim.Config{}, 1, test(0)), name)
		failed := trySeeds(t, sim.Config{}, 1, test(10*time.Second))
		require.Len(t, failed, 1, name)
		require.Equal(t, "panic", failed[0].Failures[0].Kind, name)
	}
}
