package simtest

import (
	"context"
	"fmt"
	"os"
	"regexp"
	"runtime/pprof"
	"strings"
	"sync"
	"testing"
)

// A panic in a goroutine that the application has started ends the process, and no code of this package runs before
// that. Since version 1.26, Go can print the goroutine's profiler labels above its stack, so the labels name the run.

// labelUsers has the tests that rely on the setting that showLabels has added to the process's environment.
var labelUsers = struct {
	sync.Mutex
	tests map[*testing.T]bool
}{tests: map[*testing.T]bool{}}

// showLabels makes Go print labels in stack traces until t ends, unless the user's GODEBUG has that setting.
// Parallel tests cannot use t.Setenv. Errors are ignored, because the labels are only a diagnostic.
func showLabels(t *testing.T) {
	labelUsers.Lock()
	defer labelUsers.Unlock()
	if settings := os.Getenv("GODEBUG"); !strings.Contains(settings, "tracebacklabels=") {
		_ = os.Setenv("GODEBUG", strings.TrimPrefix(settings+",tracebacklabels=1", ","))
	} else if len(labelUsers.tests) == 0 {
		return
	}
	if !labelUsers.tests[t] {
		labelUsers.tests[t] = true
		t.Cleanup(func() { hideLabels(t) })
	}
}

// hideLabels undoes showLabels if t is the last test that relies on it.
func hideLabels(t *testing.T) {
	labelUsers.Lock()
	defer labelUsers.Unlock()
	delete(labelUsers.tests, t)
	rest, added := strings.CutSuffix(os.Getenv("GODEBUG"), "tracebacklabels=1")
	switch {
	case !added || len(labelUsers.tests) > 0:
	case rest == "":
		_ = os.Unsetenv("GODEBUG")
	default:
		_ = os.Setenv("GODEBUG", strings.TrimSuffix(rest, ","))
	}
}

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

// printedLabels matches the labels at the end of a stack's header, inside or after its brackets.
var printedLabels = regexp.MustCompile(`( labels:\{.*\}\]|\] \{.*\}):\n$`)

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
