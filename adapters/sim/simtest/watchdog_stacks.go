package simtest

import (
	"iter"
	"slices"
	"strings"
)

// goroutineStack is one goroutine in a dump of all stacks.
type goroutineStack struct {
	// name is the header before its opening bracket, such as "goroutine 7 ".
	name string
	// state is the header after its opening bracket, such as "chan receive (durable), synctest bubble 1]:".
	state  string
	frames string
	// inBubble is set if the goroutine belongs to the watched run.
	inBubble bool
}

// is reports whether the goroutine's state begins with one of the prefixes.
func (g goroutineStack) is(prefixes ...string) bool {
	return slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(g.state, prefix) })
}

func (g goroutineStack) waitsForMutex() bool { return g.is("sync.Mutex.", "sync.RWMutex.") }

// computes reports whether the goroutine can run, or is only held up by the garbage collector.
func (g goroutineStack) computes() bool { return g.is("runn", "preempted", "copystack", "GC ") }

// durable reports whether synctest counts the goroutine as blocked.
func (g goroutineStack) durable() bool { return strings.Contains(g.state, "(durable)") }

// goroutines parses a dump of all stacks. It omits watchdogs and the signal handler, and yields nothing before the run
// has a bubble.
func (d *watchdog) goroutines(stacks string) iter.Seq[goroutineStack] {
	return func(yield func(goroutineStack) bool) {
		bubble := d.bubble.Load()
		if bubble == nil {
			return
		}
		for stack := range strings.SplitSeq(stacks, "\n\n") {
			header, frames, _ := strings.Cut(stack, "\n")
			if strings.Contains(frames, "simtest.watchWith") || strings.HasPrefix(frames, "os/signal.") {
				continue
			}
			name, state, _ := strings.Cut(header, "[")
			if !yield(goroutineStack{name, state, frames, strings.Contains(state, *bubble+"]")}) {
				return
			}
		}
	}
}
