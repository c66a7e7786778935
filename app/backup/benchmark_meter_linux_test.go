package backup

import (
	"context"
	"io/fs"
	"os"
	"regexp"
	"runtime"
	"runtime/debug"
	"runtime/pprof"
	"strconv"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// goroutineMeter measures the CPU time of each goroutine that calls sample, from its first call to its last one.
type goroutineMeter struct {
	mu sync.Mutex
	// first has the first sample of each thread, and busiest is the longest time so far.
	first   map[int]time.Duration
	busiest time.Duration
}

func newGoroutineMeter() *goroutineMeter { return &goroutineMeter{first: map[int]time.Duration{}} }

// sample locks the goroutine to its thread for the rest of its life.
func (m *goroutineMeter) sample() {
	const rusageThread = 1
	runtime.LockOSThread()
	thread, now := syscall.Gettid(), cpuTime(rusageThread)
	m.mu.Lock()
	defer m.mu.Unlock()
	if _, ok := m.first[thread]; !ok {
		m.first[thread] = now
	}
	m.busiest = max(m.busiest, now-m.first[thread])
}

func cpuTime(who int) time.Duration {
	var u syscall.Rusage
	_ = syscall.Getrusage(who, &u) // the arguments are valid
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// meteredDisk samples the goroutines that use a disk. A later base has a goroutine of its own.
type meteredDisk struct {
	disk
	meter *goroutineMeter
}

func (d meteredDisk) Open(name string) (fs.File, error) {
	d.meter.sample()
	return d.disk.Open(name)
}

// peakMemory returns the greatest resident size of the process in MiB, since the last resetPeakMemory.
func peakMemory(b *testing.B) float64 {
	status, err := os.ReadFile("/proc/self/status")
	require.NoError(b, err)
	kib, err := strconv.Atoi(string(regexp.MustCompile(`VmHWM:\s*(\d+)`).FindSubmatch(status)[1]))
	require.NoError(b, err)
	return float64(kib) / (1 << 10)
}

func resetPeakMemory(b *testing.B) {
	debug.FreeOSMemory()
	require.NoError(b, os.WriteFile("/proc/self/clear_refs", []byte("5"), 0))
}

// stepFunc is the measured part of a benchmark.
type stepFunc func(*testing.B, *goroutineMeter)

// measure runs a step and reports its costs. In a CPU profile, the step's goroutines have the label "step".
func measure(b *testing.B, run stepFunc) {
	resetPeakMemory(b)
	meter := newGoroutineMeter()
	b.ResetTimer()
	before := cpuTime(syscall.RUSAGE_SELF)
	pprof.Do(b.Context(), pprof.Labels("step", b.Name()), func(context.Context) {
		for range b.N {
			meter.sample()
			run(b, meter)
			meter.sample()
		}
	})
	total := (cpuTime(syscall.RUSAGE_SELF) - before).Seconds()
	b.StopTimer()
	b.ReportMetric(total/float64(b.N), "CPU-s")
	b.ReportMetric(meter.busiest.Seconds()/total, "serial-share")
	b.ReportMetric(b.Elapsed().Seconds()/total, "wall/CPU")
	b.ReportMetric(peakMemory(b), "peak-MiB")
}
