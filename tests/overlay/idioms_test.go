//go:build overlay

package overlay

import (
	"context"
	cryptorand "crypto/rand"
	"fmt"
	"io"
	"iter"
	"log"
	oldrand "math/rand"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/singleflight"
)

// Parallel runs share these variables.
var (
	logger       = log.New(io.MultiWriter(), "", log.LstdFlags)
	packageMutex sync.Mutex
	packageMap   = map[int]int{0: 0, 1: 1, 2: 2, 3: 3, 4: 4, 5: 5, 6: 6, 7: 7, 8: 8, 9: 9}
)

// idioms are correct programs that use Go in everyday ways.
var idioms = []struct {
	name string
	run  func(s *shop)
}{
	{"plain", func(s *shop) {
		s.users(func(ctx context.Context, i, j int) {
			s.add(ctx, item(i+j))
			logger.Println(i, j)
		})
	}},
	{"http", func(s *shop) {
		mux := http.NewServeMux()
		mux.HandleFunc("POST /o/{k}", func(w http.ResponseWriter, r *http.Request) {
			if err := s.add(r.Context(), r.PathValue("k")); err != nil {
				http.Error(w, err.Error(), http.StatusServiceUnavailable)
			}
		})
		h := http.TimeoutHandler(mux, time.Hour, "")
		s.users(func(ctx context.Context, i, j int) {
			h.ServeHTTP(httptest.NewRecorder(), httptest.NewRequestWithContext(ctx, "POST", "/o/"+item(i+j), nil))
		})
	}},
	{"errgroup", func(s *shop) {
		s.task(func(ctx context.Context) {
			for range 3 {
				g, ctx := errgroup.WithContext(ctx)
				g.SetLimit(3)
				for i := range 5 {
					g.Go(func() error { return s.add(ctx, item(i*i)) })
				}
				g.Wait()
			}
		})
	}},
	{"pool", func(s *shop) {
		s.task(func(ctx context.Context) {
			jobs := make(chan int, 4)
			var wg sync.WaitGroup
			for range 4 {
				wg.Go(func() {
					for i := range jobs {
						s.add(ctx, item(i*i))
					}
				})
			}
			for i := range 12 {
				jobs <- i
			}
			close(jobs)
			wg.Wait()
		})
	}},
	{"singleflight", func(s *shop) {
		var g singleflight.Group
		s.users(func(ctx context.Context, i, j int) {
			g.Do("a", func() (any, error) { return nil, s.add(ctx, "0") })
			g.Do(item(i*j), func() (any, error) { return nil, s.add(ctx, item(i)) })
		})
	}},
	{"chanlock", func(s *shop) {
		mu := make(chan int, 1)
		s.users(func(ctx context.Context, i, j int) {
			mu <- 1
			s.add(ctx, item(i+j))
			<-mu
		})
	}},
	{"mutex", func(s *shop) {
		var mu sync.Mutex
		s.users(func(ctx context.Context, i, j int) {
			mu.Lock()
			defer mu.Unlock()
			s.add(ctx, item(i+j))
		})
	}},
	{"rwmutex", func(s *shop) {
		var mu sync.RWMutex
		s.users(func(ctx context.Context, i, j int) {
			l := mu.RLocker()
			if i == j {
				l = &mu
			}
			l.Lock()
			defer l.Unlock()
			s.add(ctx, item(i+j))
		})
	}},
	{"once", func(s *shop) {
		var once sync.Once
		s.users(func(ctx context.Context, i, j int) {
			once.Do(func() { s.add(ctx, "init") })
			s.add(ctx, item(i+j))
		})
	}},
	{"map", func(s *shop) {
		s.users(func(ctx context.Context, i, j int) {
			m := map[string]bool{}
			for n := range 12 {
				m[fmt.Sprint(n)] = n < 2
			}
			for key, on := range m {
				if on {
					s.add(ctx, key)
				}
			}
		})
	}},
	{"select", func(s *shop) {
		a, b := make(chan int, 12), make(chan int, 12)
		for range 12 {
			a <- 0
			b <- 1
		}
		s.users(func(ctx context.Context, _, _ int) {
			var i int
			select {
			case i = <-a:
			case i = <-b:
			}
			s.add(ctx, item(i))
		})
	}},
	{"jitter", func(s *shop) {
		s.users(func(ctx context.Context, i, j int) {
			if s.add(ctx, item(i+j)) != nil {
				time.Sleep(rand.N(50*time.Millisecond) + time.Duration(oldrand.Intn(50))*time.Millisecond)
			}
		})
	}},
	{"randomID", func(s *shop) { s.users(func(ctx context.Context, i, j int) { s.add(ctx, cryptorand.Text()) }) }},
	{"tickers", func(s *shop) {
		s.task(func(ctx context.Context) {
			stop := make(chan int)
			var wg sync.WaitGroup
			for i := range 2 {
				wg.Go(func() {
					t := time.NewTicker(200 * time.Millisecond)
					defer t.Stop()
					for {
						select {
						case <-stop:
							return
						case <-t.C:
							s.add(ctx, item(i))
						}
					}
				})
			}
			for i := range 4 {
				s.add(ctx, item(i))
				time.Sleep(250 * time.Millisecond)
			}
			close(stop)
			wg.Wait()
		})
	}},
	{"require", func(s *shop) {
		s.task(func(ctx context.Context) {
			var wg sync.WaitGroup
			for i := range 3 {
				wg.Go(func() {
					for j := range 4 {
						s.add(ctx, item(i+j))
						require.False(s.w, s.hasFailed())
					}
				})
			}
			wg.Wait()
		})
	}},
	{"contexts", func(s *shop) {
		s.task(func(ctx context.Context) {
			parent, cancel := context.WithCancel(ctx)
			done := make(chan error)
			for i := range 20 {
				context.AfterFunc(parent, func() { done <- s.add(ctx, fmt.Sprint(i)) })
			}
			cancel()
			for range 20 {
				<-done
			}
		})
	}},
	{"syncMap", func(s *shop) {
		var m sync.Map
		for i := range 12 {
			m.Store(fmt.Sprint(i), i)
		}
		s.task(func(ctx context.Context) {
			for key := range m.Range {
				s.add(ctx, key.(string))
			}
		})
	}},
	{"packageVariables", func(s *shop) {
		s.users(func(ctx context.Context, _, _ int) {
			packageMutex.Lock()
			defer packageMutex.Unlock()
			for i := range packageMap {
				s.add(ctx, item(i))
				break
			}
		})
	}},
	{"cond", func(s *shop) {
		free, changed := 2, sync.NewCond(new(sync.Mutex))
		s.users(func(ctx context.Context, i, j int) {
			changed.L.Lock()
			for free == 0 {
				changed.Wait()
			}
			free--
			changed.L.Unlock()
			s.add(ctx, item(i+j))
			changed.L.Lock()
			free++
			changed.L.Unlock()
			changed.Broadcast()
		})
	}},
	{"runtime", func(s *shop) {
		s.task(func(ctx context.Context) {
			var started atomic.Int64
			var wg sync.WaitGroup
			for i := range 3 {
				wg.Go(func() {
					next, stop := iter.Pull(slices.Values([]int{i}))
					defer stop()
					n, _ := next()
					runtime.GC()
					place := started.Add(1)
					for started.Load() < 3 {
						runtime.Gosched()
					}
					s.add(ctx, fmt.Sprint(n, place))
				})
			}
			wg.Wait()
		})
	}},
}
