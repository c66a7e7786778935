package measure

import (
	"bytes"
	"fmt"
	"os"
	"time"
)

// LargeBuffer is how much of a large transaction the client should keep in memory.
const LargeBuffer = 8 << 20

// LargeKey returns the i-th key of a large transaction.
func LargeKey(i int) []byte { return fmt.Appendf(nil, "large/%08d", i) }

// Single is the measurement of one call in a process that has done nothing else.
type Single struct {
	Seconds float64 `json:"seconds"`
	// CPU is the time of the process in seconds, Peak the greatest memory that it has ever had, in bytes.
	CPU  float64 `json:"cpu"`
	Peak int64   `json:"peak"`
}

// Once measures an operation that is long, and whose need of memory counts.
func Once(op func() error) (Single, error) {
	cpuBefore, start := cpu(), time.Now()
	if err := op(); err != nil {
		return Single{}, err
	}
	s := Single{Seconds: time.Since(start).Seconds(), CPU: (cpu() - cpuBefore).Seconds()}
	var err error
	s.Peak, err = peak()
	return s, err
}

// peak returns the greatest resident memory of the process. That of getrusage also counts the program that started it.
func peak() (int64, error) {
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
