package main

import (
	"context"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
)

const (
	// runtimeTraces makes any Go program log its goroutines every five seconds, and its live heap after each collection,
	// which happens at least every two minutes.
	runtimeTraces = "GODEBUG=schedtrace=5000,scheddetail=1,gctrace=1"
	// leastMeteredRun is the shortest run whose first quarter suffices to warm a process up.
	leastMeteredRun = 5 * time.Minute
)

// The lines of runtimeTraces. A goroutine with the status 6 or 11 is dead.
var (
	traceLine     = regexp.MustCompile(`(?m)^(SCHED |gc \d|GC forced|  [PMG]\d+: ).*\n`)
	goroutineLine = regexp.MustCompile(`(?m)^  G\d+: status=(\d+)`)
	liveHeapLine  = regexp.MustCompile(`(?m)^gc \d+ .* \d+->\d+->(\d+) MB`)
	residentLine  = regexp.MustCompile(`RssAnon:\s+(\d+) kB`)
)

// resourceMeter measures a Go process that runs with runtimeTraces, and writes its standard error to the file log.
type resourceMeter struct {
	name, log string
	pid       int

	mu                    sync.Mutex
	descriptors, resident []int
}

// sample reads the process's descriptors and resident memory every two seconds, until ctx or the process ends.
func (m *resourceMeter) sample(ctx context.Context) {
	for sleep(ctx, 2*time.Second) == nil {
		files, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", m.pid))
		status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", m.pid)) // empty after an error
		kib := numbersIn(string(status), residentLine)
		if err != nil || len(kib) == 0 {
			return
		}
		m.mu.Lock()
		m.descriptors = append(m.descriptors, len(files))
		m.resident = append(m.resident, kib[0]>>10)
		m.mu.Unlock()
	}
}

// check logs the median of each resource in the second and in the last quarter of its samples. If judges is set, it
// also reports leaks. A resource leaks if its lower quartile in the last quarter exceeds its upper quartile in the
// second quarter by more than its slack. Using quartiles ignores the connections that come and go with faults.
func (m *resourceMeter) check(judges bool, failf func(string, ...any)) error {
	log, err := os.ReadFile(m.log)
	if err != nil {
		return err
	}
	var goroutines []int
	for _, trace := range strings.Split(string(log), "SCHED ")[1:] {
		states := numbersIn(trace, goroutineLine)
		goroutines = append(goroutines, len(slices.DeleteFunc(states, func(s int) bool { return s == 6 || s == 11 })))
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	var text strings.Builder
	for _, r := range []struct {
		name    string
		samples []int
		slack   int
	}{
		{"goroutines", goroutines, 9}, // the slack allows for one more connection
		{"descriptors", m.descriptors, 2},
		{"heap_mib", numbersIn(string(log), liveHeapLine), 2},
		{"resident_mib", m.resident, 8},
	} {
		n := len(r.samples)
		if n < 2 || slices.Max(r.samples) == 0 {
			return fmt.Errorf("%s: %s was not measured", m.name, r.name)
		}
		early, late := r.samples[n/4:n/2], r.samples[n*3/4:]
		fmt.Fprintf(&text, " %s=%d,%d", r.name, quartile(early, 2), quartile(late, 2))
		if judges && quartile(late, 1) > quartile(early, 3)+r.slack {
			failf("%s: %s has grown from %d to %d", m.name, r.name, quartile(early, 2), quartile(late, 2))
		}
	}
	logf("  resources of the %s, early and late:%s", m.name, &text)
	return nil
}

// numbersIn returns the number in the first group of each match.
func numbersIn(text string, pattern *regexp.Regexp) (numbers []int) {
	for _, match := range pattern.FindAllStringSubmatch(text, -1) {
		n, _ := strconv.Atoi(match[1]) // the group has only digits
		numbers = append(numbers, n)
	}
	return numbers
}

// quartile returns the lower quartile for 1, the median for 2, and the upper quartile for 3.
func quartile(samples []int, i int) int {
	return slices.Sorted(slices.Values(samples))[len(samples)*i/4]
}
