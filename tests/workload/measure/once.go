package measure

import (
	"bytes"
	"fmt"
	"os"
	"time"
)

// LargeBuffer is the client's buffer size for a large transaction, in bytes.
const LargeBuffer = 8 << 20

// LargeKey returns the i-th key of a large transaction.
func LargeKey(i int) []byte { return fmt.Appendf(nil, "large/%08d", i) }

// Single is the measurement of one call in a process that has done nothing else.
type Single struct {
	Seconds float64 `json:"seconds"`
	// CPU is the process's CPU time in seconds. Peak is its maximum resident memory in bytes.
	CPU  float64 `json:"cpu"`
	Peak int64   `json:"peak"`
}

// Once measures the duration, CPU time and peak memory of one long operation.
func Once(op func() error) (Single, error) {
	cpuBefore, start := cpuTime(), time.Now()
	if err := op(); err != nil {
		return Single{}, err
	}
	s := Single{Seconds: time.Since(start).Seconds(), CPU: (cpuTime() - cpuBefore).Seconds()}
	var err error
	s.Peak, err = peakRSS()
	return s, err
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
