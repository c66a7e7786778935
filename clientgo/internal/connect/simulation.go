package connect

import (
	"context"
	"fmt"
	"regexp"
	"runtime"
	"sync"

	"github.com/tikvx/tikvx"
)

// Simulation is one run of a simulated test.
type Simulation interface {
	Client(name string, opts ...tikvx.ClientOption) *tikvx.Client
	// Context ends with the run.
	Context() context.Context
}

// simulations maps a bubble of testing/synctest to its Simulation. client-go's constructors have no parameter that
// could identify a test, but each run has a bubble of its own. After the run the value is nil, so that a goroutine that
// reconnects while it winds down cannot reach a real cluster.
var simulations sync.Map

var errRunEnded = fmt.Errorf("%w: the simulated run has ended", tikvx.ErrClosed)

// Simulate makes [Open] return clients of s to the goroutines of the caller's bubble. It returns false if the caller is
// in no bubble.
func Simulate(s Simulation) bool {
	id := bubble()
	if id == "" {
		return false
	}
	simulations.Store(id, s)
	context.AfterFunc(s.Context(), func() { simulations.Store(id, nil) })
	return true
}

// openSimulated opens a client of the caller's simulation, and reports whether the caller has one.
func openSimulated(ctx context.Context, opts []tikvx.ClientOption) (_ *tikvx.Client, simulated bool, _ error) {
	entry, simulated := simulations.Load(bubble())
	switch s, _ := entry.(Simulation); {
	case !simulated:
		return nil, false, nil
	case s == nil || s.Context().Err() != nil:
		return nil, true, errRunEnded
	case ctx != nil && ctx.Err() != nil:
		return nil, true, ctx.Err()
	default:
		return s.Client("client-go", opts...), true, nil
	}
}

var bubbleInStack = regexp.MustCompile(`synctest bubble \d+`)

// bubble returns the name of the calling goroutine's bubble, or "". Go exposes it only in the header of a stack trace.
func bubble() string {
	var header [128]byte
	return string(bubbleInStack.Find(header[:runtime.Stack(header[:], false)]))
}
