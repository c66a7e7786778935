package measure

import (
	"context"
	"fmt"
	"runtime"
	"time"
)

// Result is one measurement.
type Result struct {
	Operation   string  `json:"op"`
	Concurrency int     `json:"concurrency"`
	Throughput  float64 `json:"ops_per_s"`
	P50         float64 `json:"p50_us"`
	CPU         float64 `json:"cpu_us_per_op"`
	Allocs      float64 `json:"allocs_per_op"`
	Bytes       float64 `json:"bytes_per_op"`
	// Peak is the process's maximum resident memory in bytes. Only [Once] measures it.
	Peak float64 `json:"peak"`
}

// warmUp is the length of the warm-up as a fraction of the measured time.
const warmUp = 0.2

// run measures an operation for length, after a warm-up of a fifth of that. CPU time and allocations cover the whole
// process.
func run(
	ctx context.Context, call callers, op Operation, name string, concurrency int, length time.Duration,
) (Result, error) {
	if err := call(ctx, op, concurrency, time.Duration(float64(length)*warmUp), new(histogram)); err != nil {
		return Result{}, err
	}
	latencies := new(histogram)
	runtime.GC()
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	cpuBefore, start := cpuTime(), time.Now()
	if err := call(ctx, op, concurrency, length, latencies); err != nil {
		return Result{}, err
	}
	elapsed, cpuUsed := time.Since(start), cpuTime()-cpuBefore
	runtime.ReadMemStats(&after)
	n := float64(latencies.count())
	if n == 0 {
		return Result{}, fmt.Errorf("nothing finished in %v", length)
	}
	return Result{
		Operation: name, Concurrency: concurrency,
		Throughput: n / elapsed.Seconds(),
		P50:        micros(latencies.median()),
		CPU:        micros(cpuUsed) / n,
		Allocs:     float64(after.Mallocs-before.Mallocs) / n,
		Bytes:      float64(after.TotalAlloc-before.TotalAlloc) / n,
	}, nil
}

func micros(d time.Duration) float64 { return float64(d) / float64(time.Microsecond) }
