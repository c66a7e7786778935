package simtest

import (
	"runtime"
	"slices"
	"strings"
)

// httpServers has the functions that recover from the panic of an HTTP handler, each in a function literal.
var httpServers = [...]string{
	"net/http.(*conn).serve.",
	"net/http/internal/http2.(*serverConn).runHandler.",
	"golang.org/x/net/http2.(*serverConn).runHandler.",
}

// Recovered is called by a recover that stops a panic with a [runtime.Error]. It fails the run if that recover is an
// HTTP server's, which would only log the bug. A handler may panic with other values on purpose, to abort its request.
func (e *environment) Recovered(err error) {
	function := recoveringFunction()
	if !slices.ContainsFunc(httpServers[:], func(server string) bool { return strings.HasPrefix(function, server) }) {
		return
	}
	w, stack := e.w, callStack()
	defer w.sched.publish()
	if w.awaitOwnTurn() == nil || w.aborted || w.hosts.ended {
		return
	}
	if s := callerStart(); s != nil && s.returned { // a real process would be gone
		return
	}
	w.fail("panic", "%s: in an HTTP handler: %v\n%s", e.Name(), err, stack)
	w.aborted = true
}

// recoveringFunction returns the name of the function whose call of recover has led to the caller.
func recoveringFunction() string {
	var pcs [8]uintptr
	frames := runtime.CallersFrames(pcs[:runtime.Callers(2, pcs[:])])
	for more := true; more; {
		var frame runtime.Frame
		frame, more = frames.Next()
		if frame.Function == "runtime.gorecover" {
			frame, _ = frames.Next()
			return frame.Function
		}
	}
	return ""
}
