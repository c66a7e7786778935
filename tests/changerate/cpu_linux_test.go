package changerate

import (
	"runtime"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
	"unsafe"

	"github.com/stretchr/testify/require"
)

// cpuCharger lets a backup's CPU time, multiplied by the scale, pass in virtual time.
//
// The watch's caller waits for its own time and for that of the watch's machine. The goroutine that writes segments
// waits for its own time, or for a share of that and all other time, if that is longer. The stores' model is free.
// Costs that do not depend on the rate are multiplied too, so the result errs on the slow side.
type cpuCharger struct {
	cores int

	mu sync.Mutex
	// threads has the threads of the goroutines that have passed a place. Each of them is locked to its thread.
	threads map[int]*thread
	// messages counts the passes of inMachine.
	messages int
	// unpaid is the time that each place has yet to wait for, and spent is its total. other is the total of all other
	// threads, including the time before the first charge.
	unpaid, spent [inStores + 1]time.Duration
	other         time.Duration
}

type thread struct {
	at   place
	used time.Duration
}

// cpuClock reads a clock of CPU time. It returns 0 for a thread that has ended.
func cpuClock(id int) time.Duration {
	var now syscall.Timespec
	_, _, _ = syscall.Syscall(syscall.SYS_CLOCK_GETTIME, uintptr(id), uintptr(unsafe.Pointer(&now)), 0)
	return time.Duration(now.Nano())
}

const processClock = 2

// threadClock returns the ID of a thread's clock, as pthread_getcpuclockid does.
func threadClock(tid int) int { return ^tid<<3 | 6 }

func (c *cpuCharger) pass(at place) { time.Sleep(scale * c.charge(at)) }

// charge returns the CPU time that the caller must wait for.
func (c *cpuCharger) charge(at place) (due time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if at == inMachine {
		c.messages++
		if c.messages%messageRows != 0 { // the measurement must stay cheap
			return 0
		}
	}
	runtime.LockOSThread()
	if tid := syscall.Gettid(); c.threads[tid] == nil {
		c.threads[tid] = &thread{at, cpuClock(threadClock(tid))}
	}
	if at > afterSegment {
		return 0
	}
	for tid, t := range c.threads {
		used := max(cpuClock(threadClock(tid))-t.used, 0)
		t.used += used
		c.unpaid[t.at] += used
		c.spent[t.at] += used
	}
	due, c.unpaid[at] = c.unpaid[at], 0
	if at == inWatch {
		due += c.unpaid[inMachine]
		c.unpaid[inMachine] = 0
		return due
	}
	other := cpuClock(processClock)
	for _, spent := range c.spent {
		other -= spent
	}
	due = max(due, (due+other-c.other)/time.Duration(c.cores))
	c.other = other
	return due
}

func TestBackupCatchesUpOnFourCores(t *testing.T) {
	m, down := model{stores: 3, regions: 30, rate: 2_000}, time.Minute
	if *flagFull {
		m, down = model{stores: 30, regions: 10_000, rate: 100_000}, 10*time.Minute
	}
	synctest.Test(t, func(t *testing.T) {
		j := m.stoppedJob(t, 256, down)
		before := cpuClock(processClock)
		c := &cpuCharger{cores: 4, threads: map[int]*thread{}, other: before}
		pass := c.pass
		j.onPlace.Store(&pass)
		took, worst := j.catchUp(40 * time.Minute)
		j.onPlace.Store(nil)
		c.mu.Lock()
		defer c.mu.Unlock()
		each := func(d time.Duration) time.Duration { return d / time.Duration(j.progress().Changes) }
		t.Logf("%d changes a second, stopped for %v: current after %v, then at most %v behind", m.rate, down, took, worst)
		t.Logf("for each change: %v to sort, %v in the machine, %v to write segments, %v elsewhere", each(c.spent[inWatch]),
			each(c.spent[inMachine]), each(c.spent[afterSegment]), each(c.other-before))
		require.Positive(t, c.spent[inWatch])
		require.Positive(t, c.spent[afterSegment])
	})
}
