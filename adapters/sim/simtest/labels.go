package simtest

import (
	"context"
	"fmt"
	"regexp"
	"runtime/pprof"
	"strings"
)

// A panic in a goroutine that the application has started ends the process, and no code of this package runs before
// that. Go prints the goroutine's profiler labels above its stack, so the labels name the run.

// labels returns a context with the labels of a run's goroutines.
func (p *plan) labels(test string) context.Context {
	run := fmt.Sprintf("-sim.seed=%#x", p.seed)
	switch {
	case p.exhaustive != nil:
		run = "an exhaustive search"
	case p.transcript != nil:
		run = fmt.Sprintf("a transcript of seed %#x", p.seed)
	}
	return pprof.WithLabels(context.Background(), pprof.Labels("test", test, "run", run))
}

// labelOrphan gives the run's labels to a goroutine that has inherited none, such as that of a timer.
func (s *scheduler) labelOrphan() {
	if lineage() == nil {
		pprof.SetGoroutineLabels(s.labels)
	}
}

// printedLabels matches the labels at the end of a stack's header.
var printedLabels = regexp.MustCompile(`\] \{.*\}:\n$`)

// withoutLabels removes the labels from stack traces, so that each header ends with its state and its bubble.
func withoutLabels(stacks string) string {
	var b strings.Builder
	b.Grow(len(stacks))
	for line := range strings.Lines(stacks) {
		if strings.HasPrefix(line, "goroutine ") && strings.Contains(line, "{") {
			line = printedLabels.ReplaceAllString(line, "]:\n")
		}
		b.WriteString(line)
	}
	return b.String()
}
