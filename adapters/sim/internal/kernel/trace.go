package kernel

import (
	"cmp"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/tikvx/tikvx/adapters/sim/view"
)

// tracer holds the state that a kernel needs only while tracing is on.
type tracer struct {
	recorder view.Recorder
	// detailed is set if the recorder wants the fields of messages.
	detailed bool
	// subject is the request that is being handled, or nil.
	subject Subject
	// task names the code that runs now, if a scheduler other than the kernel's runs it.
	task string
	// requested is set during [Kernel.OnRequest].
	requested bool
	// faultText is set during [Kernel.CountWith].
	faultText string
}

// Subject is a request that a fault can strike.
type Subject interface {
	// Identify returns an event with the fields that identify the request, its sender and its keys.
	Identify() view.Event
}

// Hash returns the running hash of the run. Runs with equal hashes had the same events.
func (k *Kernel) Hash() *Digest { return &k.hash }

// Note adds a record with the current time to the hash and the trace.
func (k *Kernel) Note(n Note, a, b, c uint64) {
	hash := k.hash.mix(uint64(n)<<56 ^ uint64(k.now))
	k.hash = hash.mix(a ^ b<<20 ^ b>>44).mix(c)
	if k.Trace != nil {
		k.traceNote(n, a, b, c)
	}
}

func (k *Kernel) traceNote(n Note, a, b, c uint64) {
	e := k.Describe(n, a, b, c)
	if n == NoteFault && k.tracer.subject != nil {
		class := e.Fault
		e = k.tracer.subject.Identify()
		e.Kind, e.Fault = view.Fault, class
	}
	if k.tracer.faultText != "" {
		e.Task, e.Text = cmp.Or(e.Task, k.TaskName()), k.tracer.faultText
	}
	e.Requested = n == NoteFault && k.tracer.requested
	if e.Kind != "" {
		k.Emit(e)
	}
}

// Printf adds a line to the trace, if tracing is on. The line is a fault if it begins with "!! ", a change in the
// cluster with "-- ", and a task's message with "## ". Callers check Trace first if the arguments are expensive.
func (k *Kernel) Printf(format string, args ...any) {
	if k.Trace == nil {
		return
	}
	line := fmt.Sprintf(format, args...)
	e := view.Event{Kind: view.Note, Task: k.TaskName(), Text: line}
	switch mark, text, _ := strings.Cut(line, " "); mark {
	case "!!":
		e.Kind, e.Text = view.Fault, text
	case "--":
		e = view.Event{Kind: view.Cluster, Text: text}
	case "##":
		e.Kind, e.Text = view.Message, text
	}
	k.Emit(e)
}

// Emit adds an event with the current time to the trace, and passes it to the recorder. Tracing must be on.
func (k *Kernel) Emit(e view.Event) {
	e.At = time.Duration(k.now)
	k.EmitTimed(e)
}

// EmitTimed is like Emit for an event that has its own time.
func (k *Kernel) EmitTimed(e view.Event) {
	if k.Trace != io.Discard {
		if line := e.String(); line != "" {
			fmt.Fprintln(k.Trace, line)
		}
	}
	if k.tracer.recorder != nil {
		k.tracer.recorder.Record(e)
	}
}

// Record makes r the only recorder, and turns tracing on. A nil r removes the recorder.
func (k *Kernel) Record(r view.Recorder) {
	brief, ok := r.(interface{ Brief() bool })
	k.tracer.recorder, k.tracer.detailed = r, r != nil && (!ok || !brief.Brief())
	switch {
	case r != nil && k.Trace == nil:
		k.Trace = io.Discard
	case r == nil && k.Trace == io.Discard:
		k.Trace = nil
	}
}

// Detailed reports whether events need their Detail.
func (k *Kernel) Detailed() bool { return k.tracer.detailed }

// Focus attributes the following faults to a request, or to none if s is nil. It returns the previous request, which
// the caller must restore. Focus does nothing while tracing is off.
func (k *Kernel) Focus(s Subject) (previous Subject) {
	if k.Trace != nil {
		previous, k.tracer.subject = k.tracer.subject, s
	}
	return previous
}

// OnRequest runs a change of regions that a test or a client has asked for, and returns its result. The change counts
// as a fault, like a random one, but [view.Event].Requested is set in its trace events.
func (k *Kernel) OnRequest(change func() bool) bool {
	defer func(previous bool) { k.tracer.requested = previous }(k.tracer.requested)
	k.tracer.requested = true
	return change()
}

// Requested reports whether the caller runs inside [Kernel.OnRequest].
func (k *Kernel) Requested() bool { return k.tracer.requested }

// NameTask sets the name that [Kernel.TaskName] returns outside the kernel's own tasks.
func (k *Kernel) NameTask(name string) { k.tracer.task = name }

// TaskName returns the name of the running task, or "" if none is running.
func (k *Kernel) TaskName() string {
	if k.running != nil {
		return k.running.name
	}
	return k.tracer.task
}
