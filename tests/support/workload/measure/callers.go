package measure

import (
	"cmp"
	"context"
	"math/rand/v2"
	"sync"
	"time"
)

// callers keeps concurrency calls of op in flight for length, and records their latencies. It fails if a call fails.
type callers func(ctx context.Context, op Operation, concurrency int, length time.Duration, latencies *histogram) error

const (
	// requestTimeout is the deadline of a service's request. It is long, because only its cost is measured.
	requestTimeout = time.Minute
	// handlerFrames is the number of bytes that a service's server, middleware and handler occupy on the stack.
	handlerFrames = 3 << 10
)

// runWorkers calls op from long-lived goroutines in a loop, without deadlines.
func runWorkers(ctx context.Context, op Operation, concurrency int, length time.Duration, latencies *histogram) error {
	end := time.Now().Add(length)
	errs := make([]error, concurrency)
	var workers sync.WaitGroup
	for w := range concurrency {
		workers.Go(func() {
			random := rand.New(rand.NewPCG(uint64(w), uint64(length)))
			for begin := time.Now(); begin.Before(end); {
				if errs[w] = op(ctx, random, w); errs[w] != nil {
					return
				}
				now := time.Now()
				latencies.add(now.Sub(begin))
				begin = now
			}
		})
	}
	workers.Wait()
	return cmp.Or(errs...)
}

// runRequests calls op as a service does: each call has a new goroutine and a deadline.
func runRequests(ctx context.Context, op Operation, concurrency int, length time.Duration, latencies *histogram) error {
	free := make(chan *slot, concurrency)
	for i := range concurrency {
		free <- &slot{index: i, random: rand.New(rand.NewPCG(uint64(i), uint64(length)))}
	}
	end := time.Now().Add(length)
	var err error
	for active := concurrency; active > 0; {
		s := <-free
		err = cmp.Or(err, s.err)
		begin := time.Now()
		if err != nil || !begin.Before(end) {
			active--
			continue
		}
		go func() {
			s.err = s.handle(ctx, op)
			latencies.add(time.Since(begin))
			free <- s
		}()
	}
	return err
}

// slot is the state of one of the requests in flight. The next request takes it over.
type slot struct {
	index  int
	random *rand.Rand
	err    error
}

// handle calls op with a deadline, beneath a frame of handlerFrames bytes.
func (s *slot) handle(ctx context.Context, op Operation) error {
	var frames [handlerFrames]byte
	keepOnStack(&frames)
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	return op(ctx, s.random, s.index)
}

// keepOnStack prevents the compiler from removing an unused variable.
//
//go:noinline
func keepOnStack(*[handlerFrames]byte) {}
