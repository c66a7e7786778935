package simtest

import (
	"fmt"
	"runtime"
	"sync"
	"sync/atomic"
	"time"
)

// hangTimeout is the real time after which a run without progress is considered hung. progressChecks is how often
// progress is checked in that time.
const (
	hangTimeout    = time.Minute
	progressChecks = 20
)

// watchdog detects, in real time, a run whose virtual clock has stopped. A goroutine that waits for a mutex does not
// count as blocked in a synctest bubble. A task that holds the mutex while it waits for the cluster therefore stops the
// run, because the task's response is delivered only when all other goroutines are blocked.
type watchdog struct {
	progress atomic.Uint64
	quit     chan struct{}
	ended    sync.WaitGroup
}

func watch(name string) *watchdog {
	return watchWith(hangTimeout, func(stalled time.Duration, stacks string) {
		panic(fmt.Sprintf("simtest: %s has made no progress for %v of real time. Is a mutex held across a call of the "+
			"client, or does something wait for the network?\n\n%s", name, stalled.Round(time.Second), stacks))
	})
}

// watchWith starts a watchdog that calls onHang, with the stall's duration and all stacks, after timeout without
// progress.
func watchWith(timeout time.Duration, onHang func(stalled time.Duration, stacks string)) *watchdog {
	d := &watchdog{quit: make(chan struct{})}
	began := time.Now()
	d.ended.Go(func() {
		ticker := time.NewTicker(max(timeout/progressChecks, 1))
		defer ticker.Stop()
		for last := uint64(0); ; {
			select {
			case <-d.quit:
				return
			case <-ticker.C:
			}
			if now := d.progress.Load(); now != last {
				last, began = now, time.Now()
				continue
			}
			stalled := time.Since(began)
			if stalled < timeout {
				continue
			}
			buf := make([]byte, 1<<20)
			onHang(stalled, string(buf[:runtime.Stack(buf, true)]))
			return
		}
	})
	return d
}

func (d *watchdog) stop() {
	close(d.quit)
	d.ended.Wait()
}
