package simtest

import (
	"fmt"
	"maps"
	"slices"
	"sync"
)

// Sometimes fails the test unless ok is true in some run. A single seed or a replay does not judge it.
//
// It shows that a test reaches the case that it is about. Calls with the same name are one condition, and both commit
// modes count together. A call that no run reaches is not judged, so call Sometimes outside the branch in question.
func (w *World) Sometimes(name string, ok bool) {
	name = fmt.Sprintf("Sometimes(%q) was false in every run", name)
	w.sometimes.merge([]condition{{name: name, held: ok, trace: callers()}})
}

// condition must hold in some run. name is also the message if it does not, and trace is the stack of its first call.
type condition struct {
	name, trace string
	held        bool
}

// conditions collects the conditions of one or more runs. It is safe for concurrent use.
type conditions struct {
	mu     sync.Mutex
	byName map[string]condition
	// printed is what the hosts have printed in the last run. It may show why a condition never holds.
	printed string
}

func (cs *conditions) merge(list []condition) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if cs.byName == nil {
		cs.byName = map[string]condition{}
	}
	for _, c := range list {
		if _, known := cs.byName[c.name]; !known || c.held {
			cs.byName[c.name] = c
		}
	}
}

// list returns the conditions in the order of their names.
func (cs *conditions) list() (list []condition) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	for _, name := range slices.Sorted(maps.Keys(cs.byName)) {
		list = append(list, cs.byName[name])
	}
	return list
}

// judge reports each condition that has never held.
func (cs *conditions) judge(out reporter) {
	out.Helper()
	for _, c := range cs.list() {
		if !c.held {
			out.Errorf("%s: %s", position(c.trace), c.name)
			if cs.printed != "" {
				out.Logf("%s", cs.printed)
				cs.printed = ""
			}
		}
	}
}
