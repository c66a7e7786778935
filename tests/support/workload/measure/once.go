package measure

import (
	"bytes"
	"fmt"
	"os"
	"runtime"
	"time"
)

// LargeKey returns the i-th key of a large transaction. Transactions with different names share no key.
func LargeKey(name string, i int) []byte { return fmt.Appendf(nil, "large/%s/%08d", name, i) }

// Once measures one long operation in a process that has done nothing else.
func Once(name string, op func() error) (Result, error) {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	cpuBefore, start := cpuTime(), time.Now()
	if err := op(); err != nil {
		return Result{}, err
	}
	elapsed, cpuUsed := time.Since(start), cpuTime()-cpuBefore
	runtime.ReadMemStats(&after)
	peak, err := peakRSS()
	return Result{
		Operation: name, Concurrency: 1, Throughput: 1 / elapsed.Seconds(), P50: micros(elapsed), CPU: micros(cpuUsed),
		Allocs: float64(after.Mallocs - before.Mallocs), Bytes: float64(after.TotalAlloc - before.TotalAlloc),
		Peak: float64(peak),
	}, err
}

// peakRSS returns the process's maximum resident memory. It reads /proc because getrusage's value also covers the
// parent program before exec.
func peakRSS() (int64, error) {
	status, err := os.ReadFile("/proc/self/status")
	if err != nil {
		return 0, err
	}
	_, text, _ := bytes.Cut(status, []byte("VmHWM:"))
	var kib int64
	if _, err := fmt.Sscan(string(text), &kib); err != nil {
		return 0, fmt.Errorf("peak memory: %w", err)
	}
	return kib << 10, nil
}
