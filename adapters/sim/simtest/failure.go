package simtest

import (
	"fmt"
	"strings"

	"github.com/tikvx/tikvx/adapters/sim/view"
)

// Failure is one failure of a run.
type Failure struct {
	// Kind is "check" for a failed check of the test, "error" for a task's error, "panic" for a panic in the test or its
	// tasks, "stuck" for something that did not finish, "diverged" for a run that is not reproducible, and "violation" for
	// a request that no client may send.
	Kind string
	// Text describes the failure. It may have several lines.
	Text string
	// Trace is the call stack of the failed check, or of the [World.Go] call that started the failed task. It has one
	// "file:line" line per call, innermost first. It is empty if no line of the test caused the failure.
	Trace string
}

// String returns kind and text.
func (f Failure) String() string { return f.Kind + ": " + f.Text }

// brief formats the failure without a panic's stack, which differs between runs.
func (f Failure) brief() string {
	text := f.String()
	if f.Kind == "panic" {
		text, _, _ = strings.Cut(text, "\n")
	}
	return text
}

// panickedIn returns the function that has panicked, or "". It distinguishes panics with the same text, such as two nil
// dereferences.
func (f Failure) panickedIn() string {
	i := strings.LastIndex(f.Text, "\npanic(")
	if f.Kind != "panic" || i < 0 {
		return ""
	}
	for _, line := range strings.Split(f.Text[i+1:], "\n")[1:] {
		if root := pathRoot(line); strings.HasSuffix(line, ")") && root != "runtime" && root != "internal" {
			return functionName(line)
		}
	}
	return ""
}

// event returns the failure as an event of the trace.
func (f Failure) event() view.Event {
	e := view.Event{Kind: view.Failure, Text: f.brief(), Detail: f.Trace}
	if f.Kind == "panic" {
		_, e.Detail, _ = strings.Cut(f.Text, "\n")
	}
	return e
}

// report formats the failure as [Run] prints it: the check's position first, like package testing, and the call stack
// last, like testify. A panic includes its own stack.
func (f Failure) report() string {
	var b strings.Builder
	b.WriteString("  ")
	if f.Trace != "" {
		fmt.Fprintf(&b, "%s: ", position(f.Trace))
	}
	fmt.Fprintf(&b, "%s\n", strings.ReplaceAll(f.String(), "\n", "\n    "))
	if f.Trace != "" && f.Kind != "panic" {
		fmt.Fprintf(&b, "    Error Trace: %s\n", strings.ReplaceAll(f.Trace, "\n", "\n                 "))
	}
	return b.String()
}
