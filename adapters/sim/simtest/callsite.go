package simtest

import (
	"strings"

	"github.com/tikvx/tikvx/adapters/sim/view"
)

// callSites finds the line of the application whose call a fault has struck.
type callSites struct {
	sched *scheduler
	// ofRequest maps each request that a call has sent to the call's stack.
	ofRequest map[string][]uintptr
}

// locate must see every event. For a fault that has struck a call, and for the message that a call has failed, it
// returns the call's "file:line". Otherwise it returns "".
func (s *callSites) locate(e *view.Event) string {
	switch {
	case e.Kind == view.Send && s.runningCall(e) != nil:
		if s.ofRequest == nil {
			s.ofRequest = map[string][]uintptr{}
		}
		s.ofRequest[e.Request] = callerPCs()
	case e.Kind == view.Fault && e.Request != "":
		return callSite(s.ofRequest[e.Request])
	case e.Kind == view.Fault, e.Kind == view.Message:
		if c := s.runningCall(e); c != nil && (e.Kind == view.Fault || c.ended) {
			return callSite(callerPCs())
		}
	}
	return ""
}

// runningCall returns the call of the event's task, if that task is running.
func (s *callSites) runningCall(e *view.Event) *call {
	if a := s.sched.running(); a != nil && a.lane == e.Task {
		return a.call
	}
	return nil
}

// callSite returns the innermost line of the application in a call stack. It skips the replacement for client-go
// and the functions that consume a scan.
func callSite(pcs []uintptr) string {
	return position(formatCallers(pcs, func(function, file string) bool {
		root := pathRoot(function)
		ofClientGo := strings.HasPrefix(function, "github.com/tikv/client-go/") && !strings.HasSuffix(file, "_test.go")
		return ofClientGo || root == "iter" || root == "maps" || root == "slices" || root == "sync"
	}))
}
