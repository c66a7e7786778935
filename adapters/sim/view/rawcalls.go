package view

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// RawCalls is a [Recorder] that describes each call on raw keys in one line. The events show the requests of a call,
// and [RawCalls.End] adds its result. The zero value is ready to use.
type RawCalls struct {
	// open has the requests of each task since its last call.
	open  map[string]*rawCall
	lines []string
	// versions has the values of the calls that have ended.
	versions versions
}

type rawCall struct {
	// keys has the quoted keys and ranges.
	keys          []string
	reads, writes []Pair
	// swap describes the last request of a compare-and-swap, and its reply.
	swap string
}

// Record implements [Recorder].
func (r *RawCalls) Record(e Event) {
	if !strings.HasPrefix(e.Verb, "Raw") || e.Kind != Send && e.Kind != Reply {
		return
	}
	if r.open == nil {
		r.open = map[string]*rawCall{}
	}
	if r.open[e.Task] == nil && e.Kind == Send {
		r.open[e.Task] = &rawCall{}
	}
	c := r.open[e.Task]
	if c == nil { // the call has returned without this reply
		return
	}
	c.keys = appendNew(appendNew(c.keys, quoteKeys(e.Keys)), quoteRanges(e.Ranges))
	c.reads, c.writes = appendNew(c.reads, e.Reads), appendNew(c.writes, e.Writes)
	switch {
	case e.Verb != "RawCompareAndSwap":
	case e.Kind == Send:
		c.swap = e.Text[max(strings.Index(e.Text, `"`), 0):]
	default:
		c.swap += "," + strings.TrimPrefix(e.Text, e.Verb)
	}
}

// appendNew appends the items that list lacks, until it has maxPairs.
func appendNew[T comparable](list, items []T) []T {
	for _, item := range items {
		if len(list) < maxPairs && !slices.Contains(list, item) {
			list = append(list, item)
		}
	}
	return list
}

// End adds the line of the call op, which a task began at the given time:
//
//	t=1.0001s      ada: raw put "a"="1"; ok
func (r *RawCalls) End(began time.Duration, task, op, result string) {
	switch c := r.open[task]; {
	case c == nil:
	case c.swap != "":
		op += " " + c.swap
	case len(c.writes) > 0:
		replaced := r.versions.write(c.writes, result == "ok")
		op += " " + describePairs(c.writes, r.versions.other(replaced), " deleted", true)
	case len(c.reads) > 0:
		replaced := r.versions.write(c.reads, true) // a raw read returns the current values
		op += " " + describePairs(c.reads, r.versions.other(replaced), " absent", true)
	default:
		op += " " + strings.Join(abridge(c.keys, 6), " ")
	}
	delete(r.open, task)
	r.lines = append(r.lines, fmt.Sprintf("%s%s: %s; %s", stamp(began), task, op, result))
}

// Lines returns the lines of the calls, in the order in which they ended.
func (r *RawCalls) Lines() []string { return r.lines }
