//go:build overlay

package overlay

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"net"
	"net/http"
	"sync"
	"testing"
	"time"

	"golang.org/x/sync/singleflight"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/health"
	"google.golang.org/grpc/health/grpc_health_v1"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
)

// These hosts are correct, although their goroutines still wait when the run ends, some for a mutex and some for good.

const restPort = ":80"

func ping(host string) error {
	r, err := (&http.Client{Timeout: 40 * time.Second}).Get("http://" + host + restPort)
	if err == nil {
		r.Body.Close()
	}
	return err
}

// checkAtRest checks a host whose handler calls what start returns, under three users.
func checkAtRest(t *testing.T, start func(ctx context.Context) (handle func())) {
	simtest.Check(t, sim.Config{}, func(w *simtest.World, _ *tikvx.Client) {
		w.Host("peer", func(context.Context) error { return http.ListenAndServe(restPort, http.NotFoundHandler()) })
		w.Host("app", func(ctx context.Context) error {
			handle := start(ctx)
			return http.ListenAndServe(restPort, http.HandlerFunc(func(http.ResponseWriter, *http.Request) { handle() }))
		})
		for range 3 {
			w.Go("user", func(context.Context) error {
				for range 2 {
					_ = ping("app")
					time.Sleep(time.Second)
				}
				return nil
			})
		}
		w.Wait()
	})
}

// loops starts n goroutines that repeat f, and returns an empty handler.
func loops(n int, f func()) func() {
	for range n {
		go func() {
			for {
				f()
			}
		}()
	}
	return func() {}
}

func TestHostAtRestMutexAcrossASlowJob(t *testing.T) {
	checkAtRest(t, func(context.Context) func() {
		var mu sync.Mutex
		return loops(2, func() { mu.Lock(); defer mu.Unlock(); time.Sleep(5 * time.Minute) })
	})
}

// Each round takes ten seconds, but the last of ten waiters waits for ninety.
func TestHostAtRestLongQueueForAMutex(t *testing.T) {
	checkAtRest(t, func(context.Context) func() {
		var mu sync.Mutex
		return loops(10, func() { mu.Lock(); defer mu.Unlock(); time.Sleep(10 * time.Second) })
	})
}

func TestHostAtRestMutexAcrossAPartition(t *testing.T) {
	checkAtRest(t, func(context.Context) func() {
		var mu sync.Mutex
		ask := func() { mu.Lock(); defer mu.Unlock(); _ = ping("peer") }
		loops(2, func() { ask(); time.Sleep(5 * time.Second) })
		return ask
	})
}

// A reload waits for the readers, and one reader is a subscription that lasts as long as the host.
func TestHostAtRestWriterBehindALongReader(t *testing.T) {
	checkAtRest(t, func(ctx context.Context) func() {
		var mu sync.RWMutex
		go func() { mu.RLock(); defer mu.RUnlock(); <-ctx.Done() }()
		return loops(1, func() { time.Sleep(time.Second); mu.Lock(); defer mu.Unlock() })
	})
}

// The first request pauses the workers until an operator resumes them. The holder of the mutex has ended.
func TestHostAtRestMutexAsAGate(t *testing.T) {
	checkAtRest(t, func(context.Context) func() {
		var gate sync.RWMutex
		loops(2, func() { time.Sleep(time.Second); gate.RLock(); defer gate.RUnlock() })
		return sync.OnceFunc(func() { go gate.Lock() })
	})
}

// The loop waits for the mutex that it has locked itself, and that its last job will unlock.
func TestHostAtRestMutexHandedToAJob(t *testing.T) {
	checkAtRest(t, func(context.Context) func() {
		var mu sync.Mutex
		return loops(1, func() { mu.Lock(); go func() { defer mu.Unlock(); time.Sleep(5 * time.Minute) }() })
	})
}

// Two goroutines seem to wait for each other, until a job unlocks the first mutex.
func TestHostAtRestCycleThatAJobEnds(t *testing.T) {
	checkAtRest(t, func(context.Context) func() {
		var file, index sync.Mutex
		loops(1, func() {
			file.Lock()
			go func() { defer file.Unlock(); time.Sleep(30 * time.Second) }()
			time.Sleep(time.Second)
			index.Lock()
			defer index.Unlock()
		})
		return loops(1, func() {
			index.Lock()
			defer index.Unlock()
			file.Lock()
			defer file.Unlock()
			time.Sleep(time.Second)
		})
	})
}

func TestHostAtRestSemaphoreOfAChannel(t *testing.T) {
	checkAtRest(t, func(context.Context) func() {
		slots := make(chan struct{}, 1)
		return loops(3, func() { slots <- struct{}{}; time.Sleep(5 * time.Minute); <-slots })
	})
}

func TestHostAtRestCond(t *testing.T) {
	checkAtRest(t, func(context.Context) func() {
		var mu sync.Mutex
		filled, jobs := sync.NewCond(&mu), 0
		loops(3, func() {
			mu.Lock()
			defer mu.Unlock()
			for jobs == 0 {
				filled.Wait()
			}
			jobs--
		})
		return func() { mu.Lock(); defer mu.Unlock(); jobs++; filled.Broadcast() }
	})
}

func TestHostAtRestSingleflight(t *testing.T) {
	checkAtRest(t, func(context.Context) func() {
		var group singleflight.Group
		return loops(3, func() { group.Do("key", func() (any, error) { time.Sleep(5 * time.Minute); return nil, nil }) })
	})
}

// Nothing can reach the channel once the pool has done its only job.
func TestHostAtRestPoolThatIdlesForGood(t *testing.T) {
	checkAtRest(t, func(context.Context) func() {
		jobs := make(chan func(), 1)
		jobs <- func() {}
		return loops(4, func() { (<-jobs)() })
	})
}

// The limiter sleeps with its mutex, and allows ten calls a minute.
func TestHostAtRestRateLimiter(t *testing.T) {
	checkAtRest(t, func(context.Context) func() {
		var mu sync.Mutex
		var next time.Time
		take := func() {
			mu.Lock()
			defer mu.Unlock()
			time.Sleep(time.Until(next))
			next = time.Now().Add(6 * time.Second)
		}
		return func() {
			for range 5 {
				go take()
			}
		}
	})
}

type slowDriver struct{ driver.Conn }

func (d slowDriver) Connect(context.Context) (driver.Conn, error) { return d, nil }
func (d slowDriver) Open(string) (driver.Conn, error)             { return d, nil }
func (d slowDriver) Driver() driver.Driver                        { return d }
func (slowDriver) Close() error                                   { return nil }
func (slowDriver) Ping(context.Context) error {
	time.Sleep(30 * time.Second)
	return errors.New("slow")
}

func TestHostAtRestSQLPool(t *testing.T) {
	checkAtRest(t, func(context.Context) func() {
		pool := sql.OpenDB(slowDriver{})
		pool.SetMaxOpenConns(2)
		pool.SetConnMaxLifetime(time.Minute)
		return func() { go pool.Ping() }
	})
}

func TestHostAtRestGRPCAtRest(t *testing.T) {
	checkAtRest(t, func(ctx context.Context) func() {
		l, _ := net.Listen("tcp", ":81")
		server := grpc.NewServer()
		grpc_health_v1.RegisterHealthServer(server, health.NewServer())
		go func() { _ = server.Serve(l) }()
		conn, _ := grpc.NewClient("passthrough:///app:81", grpc.WithTransportCredentials(insecure.NewCredentials()))
		return func() { _, _ = grpc_health_v1.NewHealthClient(conn).Watch(ctx, &grpc_health_v1.HealthCheckRequest{}) }
	})
}

// The host needs a mock that the test closes when it returns, so it must not run on afterwards.
func TestHostDoesNotOutliveItsMock(t *testing.T) {
	simtest.Run(t, sim.Config{}, func(w *simtest.World, _ *tikvx.Client) {
		w.Host("app", func(context.Context) error {
			var mu sync.Mutex
			loops(2, func() { mu.Lock(); defer mu.Unlock(); time.Sleep(10 * time.Second) })
			for {
				time.Sleep(time.Second)
				if err := ping("simtest"); err != nil {
					return err
				}
			}
		})
		mock := &http.Server{Addr: restPort, Handler: http.NotFoundHandler()}
		go mock.ListenAndServe()
		defer mock.Close()
		time.Sleep(2500 * time.Millisecond)
	})
}
