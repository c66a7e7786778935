package drive

import "sync"

// loop steps background operations one at a time. In production it has its own goroutine. If Host.Direct is set, the
// caller that adds an operation to an idle loop runs the loop.
type loop struct {
	driver *Driver
	direct bool
	wake   chan struct{}

	mu    sync.Mutex
	queue []*operation
	// running is set while the loop processes its queue with Host.Direct. An operation that is added meanwhile is only
	// queued.
	running bool
}

func newLoop(d *Driver) *loop {
	return &loop{driver: d, direct: d.cfg.Host.Direct, wake: make(chan struct{}, 1)}
}

// add queues an operation for the loop. It never waits for a step on another goroutine.
func (l *loop) add(o *operation) {
	l.mu.Lock()
	l.queue = append(l.queue, o)
	run := l.direct && !l.running
	l.running = l.running || run
	l.mu.Unlock()
	switch {
	case run:
		l.runQueue(nil)
	case !l.direct:
		l.signal()
	}
}

func (l *loop) signal() {
	select {
	case l.wake <- struct{}{}:
	default:
	}
}

// run is the loop's goroutine. The goroutine exits after the driver has been aborted. A call of runtime.Goexit on this
// goroutine, for example by t.FailNow in an observer, aborts the driver, because the operations that the loop had
// dequeued are lost.
func (l *loop) run(done *sync.WaitGroup) {
	defer done.Done()
	defer func() {
		if !l.driver.aborted.Load() {
			l.driver.fail(&BrokenError{Machine: "a loop", Panic: "runtime.Goexit was called on it", Committing: true})
		}
	}()
	var spare []*operation
	for range l.wake {
		spare = l.runQueue(spare)
		if l.driver.aborted.Load() {
			return
		}
	}
}

// runQueue steps the queued operations until the queue is empty. It reuses spare as a buffer, and returns a buffer for
// the next call.
func (l *loop) runQueue(spare []*operation) []*operation {
	for {
		l.mu.Lock()
		batch := l.queue
		l.queue = spare[:0]
		l.running = l.direct && len(batch) > 0
		l.mu.Unlock()
		if len(batch) == 0 {
			return batch
		}
		for i, o := range batch {
			batch[i] = nil
			if !l.driver.aborted.Load() {
				o.stepHosted()
			}
		}
		spare = batch
	}
}
