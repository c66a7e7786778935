package simtest

import (
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
)

// callers returns the current call stack as "file:line" lines, innermost first. It keeps the frames of the test and the
// application, and omits the client, the simulator, package runtime and testify. The result may be empty.
func callers() string { return formatCallers(callerPCs(), func(_, _ string) bool { return false }) }

// callerPCs returns the current call stack, which is much cheaper than formatting it.
func callerPCs() []uintptr {
	var pcs [64]uintptr
	return slices.Clone(pcs[:runtime.Callers(2, pcs[:])])
}

// formatCallers formats a call stack like callers, and also omits the frames for which omit returns true.
func formatCallers(pcs []uintptr, omit func(function, file string) bool) string {
	frames := runtime.CallersFrames(pcs)
	var lines []string
	for more := true; more; {
		var f runtime.Frame
		f, more = frames.Next()
		if f.File == "" || strings.HasPrefix(f.Function, "runtime.") || strings.Contains(f.Function, "stretchr/testify/") {
			continue
		}
		if !omit(f.Function, f.File) {
			lines = append(lines, f.File+":"+strconv.Itoa(f.Line))
		}
	}
	return userFrames(lines)
}

// userFrames joins the lines of a call stack without the frames of the client and the simulator, and without the
// goroutine's exit frame, which testify includes. It keeps frames in test files of these packages.
func userFrames(trace []string) string {
	_, self, _, _ := runtime.Caller(0)
	module := strings.TrimSuffix(self, "adapters/sim/simtest/trace.go")
	folders := []string{"adapters", "app", "core", "internal"}
	var kept []string
	for _, line := range trace {
		path, ours := strings.CutPrefix(line, module)
		folder, _, _ := strings.Cut(path, "/")
		ours = ours && slices.Contains(folders, folder) && !strings.Contains(line, "_test.go:")
		if !ours && !strings.Contains(line, "runtime/asm_") {
			kept = append(kept, line)
		}
	}
	return strings.Join(kept, "\n")
}

// position returns the first line of a call stack without the directory, as package testing prints it.
func position(trace string) string {
	first, _, _ := strings.Cut(trace, "\n")
	if first == "" {
		return ""
	}
	return filepath.Base(first)
}

// splitTestifyOutput splits a testify message into its text, without indentation, and its call stack, which contains
// machine-specific paths.
func splitTestifyOutput(message string) (text, trace string) {
	var kept, calls []string
	inTrace := false
	for line := range strings.Lines(message) {
		line = strings.TrimSpace(line)
		call, begins := strings.CutPrefix(line, "Error Trace:")
		inTrace = begins || inTrace && !strings.HasPrefix(line, "Error:")
		if inTrace {
			if call = strings.TrimSpace(call); call != "" {
				calls = append(calls, call)
			}
			continue
		}
		if line = strings.TrimSpace(strings.TrimPrefix(line, "Error:")); line != "" {
			kept = append(kept, strings.Join(strings.Fields(line), " "))
		}
	}
	return strings.Join(kept, "\n"), userFrames(calls)
}
