package simtest

import (
	"cmp"
	"fmt"
	"reflect"
	"runtime"
	"strings"
)

// A synctest bubble can end only when all its goroutines have exited. Package testing/synctest reports that goroutines
// remain, but does not identify them, so this file finds them in stack traces.

// bubble returns the name of the calling goroutine's bubble in stack traces, or "" if there is none.
func bubble() string {
	var buf [128]byte
	header, _, _ := strings.Cut(string(buf[:runtime.Stack(buf[:], false)]), "]:")
	_, number, found := strings.Cut(header, ", synctest bubble ")
	if !found {
		return ""
	}
	return ", synctest bubble " + number
}

// leakedGoroutines returns a failure for each call stack at which a bubble's goroutines are still blocked after the
// test.
func leakedGoroutines(bubble string, test Test) []Failure {
	if bubble == "" {
		return nil
	}
	testRoot := rootOf(test)
	var list []Failure
	seen := map[string]bool{}
	for stack := range strings.SplitSeq(allStacks(), "\n\n") {
		header, frames, _ := strings.Cut(stack, "\n")
		_, state, _ := strings.Cut(header, "[")
		state, _, inside := strings.Cut(state, bubble+"]")
		trace := framesOf(frames, testRoot)
		if !inside || seen[trace] {
			continue
		}
		seen[trace] = true
		state, _, _ = strings.Cut(state, " (durable)")
		list = append(list, Failure{Kind: "stuck", Trace: trace, Text: fmt.Sprintf("a goroutine still waits here (%s) "+
			"after the test has ended: stop it before the test returns, or make it wait for World.Context", state)})
	}
	return list
}

// rootOf returns the first path element of a test's package.
func rootOf(test Test) string {
	return pathRoot(runtime.FuncForPC(reflect.ValueOf(test).Pointer()).Name())
}

// framesOf formats a stack trace like [callers], with the go statement last. It omits calls in the standard library,
// whose package paths have no host name. Some modules have no host name either, so framesOf keeps functions whose path
// starts with testRoot, the first path element of the test's package.
func framesOf(stack, testRoot string) string {
	var all, kept []string
	ofUser := false
	for line := range strings.Lines(stack) {
		place, isPlace := strings.CutPrefix(strings.TrimSuffix(line, "\n"), "\t")
		if !isPlace {
			r := pathRoot(strings.TrimPrefix(place, "created by "))
			ofUser = strings.Contains(r, ".") || r == testRoot || r == "main"
			continue
		}
		place, _, _ = strings.Cut(place, " +0x")
		all = append(all, place)
		if ofUser {
			kept = append(kept, place)
		}
	}
	return cmp.Or(userFrames(kept), strings.Join(all, "\n"))
}

// pathRoot returns the first element of a function's package path: "github.com" for "github.com/a/b.(*T).f(0x1)".
func pathRoot(function string) string {
	name, _, _ := strings.Cut(function, "(")
	if first, _, nested := strings.Cut(name, "/"); nested {
		return first
	}
	pkg, _, _ := strings.Cut(name, ".")
	return pkg
}
