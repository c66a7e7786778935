//go:build overlay

package overlay

import (
	"context"
	"log/slog"
	"net/http"
	"os"
	"os/signal"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
)

func TestResetOfSignalsAffectsOnlyTheStart(t *testing.T) {
	terminated := 0
	checkKills(t, func(w *simtest.World) bool {
		reset, kept := make(chan os.Signal, 1), make(chan os.Signal, 1)
		killed := killedOnce(w, func(context.Context) {
			signal.Notify(reset, syscall.SIGTERM)
			signal.Reset()
			signal.Notify(kept, syscall.SIGTERM)
			signal.Ignore(syscall.SIGPIPE)
		}, func(context.Context) {})
		require.Empty(w, reset)
		terminated += len(kept)
		return killed
	})
	require.NotZero(t, terminated)
	require.False(t, signal.Ignored(syscall.SIGPIPE))
}

func TestWritesToConnectionsCountAsChancesOfFaults(t *testing.T) {
	simtest.Check(t, onlyCuts, testOf(func(w *simtest.World) {
		w.Host("gateway", func(context.Context) error { return http.ListenAndServe(":80", answer("hello")) })
		keepCalling(w, "http://gateway")
	}))
}

func TestHostThatDiesInACallOfTheTestsClientIsReported(t *testing.T) {
	r := simtest.Try(t, sim.Config{}, 0, func(w *simtest.World, db *tikvx.Client) {
		w.Host("shop", func(ctx context.Context) error {
			return db.Update(ctx, func(ctx context.Context, _ *tikvx.Txn) error { return idle(ctx) })
		})
		time.Sleep(time.Second)
	})
	require.Len(t, r.Failures, 1)
	require.Contains(t, r.Failures[0].Text, "shop is killed in a call of a client that it has not opened")
}

type writerFunc func([]byte)

func (f writerFunc) Write(p []byte) (int, error) {
	f(p)
	return len(p), nil
}

// loggingService runs a host whose client has to retry, and which shares its logger with that client.
func loggingService(w *simtest.World, write writerFunc, work func(*slog.Logger)) {
	logger := slog.New(slog.NewTextHandler(write, &slog.HandlerOptions{Level: slog.LevelDebug}))
	w.Host("shop", func(ctx context.Context) error {
		db, err := tikvx.Open(ctx, []string{"pd:2379"}, tikvx.WithLogger(logger))
		if err != nil {
			return err
		}
		go work(logger)
		for {
			_ = db.Update(ctx, func(_ context.Context, tx *tikvx.Txn) error { return tx.Put([]byte("k"), []byte("v")) })
			time.Sleep(time.Second)
		}
	})
	w.Go("wait", func(context.Context) error {
		time.Sleep(5 * time.Second)
		return nil
	})
}

func TestClientsLoggerCanWriteToTheTrace(t *testing.T) {
	lines := 0
	requirePasses(t, allFaults, 5, func(w *simtest.World) {
		loggingService(w, func(p []byte) {
			lines++
			w.Logf("%s", p)
		}, func(*slog.Logger) {})
	})
	require.NotZero(t, lines)
}

func TestHostDoesNotPauseInsideALogger(t *testing.T) {
	requirePasses(t, onlyStalls, 10, func(w *simtest.World) {
		var mu sync.Mutex
		loggingService(w, func([]byte) {
			began := time.Now()
			mu.Lock()
			defer mu.Unlock()
			if time.Since(began) > 0 {
				panic("a logger has paused")
			}
		}, func(logger *slog.Logger) {
			for range time.Tick(100 * time.Millisecond) {
				logger.Info("alive")
			}
		})
	})
}

// The client writes some lines on the world goroutine, which then waits for the paused goroutine's mutex.
func TestPauseEndsWhileAClientWaitsForItsMutex(t *testing.T) {
	requirePasses(t, onlyStalls, 20, func(w *simtest.World) {
		var mu sync.Mutex
		var reads atomic.Int64
		loggingService(w, func([]byte) {
			mu.Lock()
			defer mu.Unlock()
		}, func(*slog.Logger) {
			for range 50 {
				time.Sleep(time.Millisecond)
				mu.Lock()
				reads.Add(1)
				mu.Unlock()
			}
		})
	})
}

// endlessContext is like the context of a watch in etcd's client, whose Done is a package's channel.
type endlessContext struct{ context.Context }

var neverDone = make(chan struct{})

func (endlessContext) Done() <-chan struct{} { return neverDone }

func TestSelectWithAPackagesChannel(t *testing.T) {
	withHost(t, func(w *simtest.World) {
		await := func(d time.Duration) {
			ctx, cancel := context.WithTimeout(endlessContext{context.Background()}, d)
			defer cancel()
			<-ctx.Done()
		}
		inHost(w, "shop", func() { go await(time.Hour) })
		began := time.Now()
		await(time.Minute)
		require.Equal(w, time.Minute, time.Since(began))
	})
	select {
	case neverDone <- struct{}{}:
		require.Fail(t, "a goroutine of an ended run still receives")
	default:
	}
}
