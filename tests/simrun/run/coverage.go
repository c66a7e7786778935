package run

import (
	"cmp"
	_ "embed" // the triples that are known to be reached
	"fmt"
	"slices"
	"strings"

	"github.com/tikvx/tikvx/ports"
)

// Triple is the unit of state coverage: a state machine, one of its states, and the kind of event that it received.
type Triple struct {
	Machine, State string
	Kind           ports.EventKind
}

// String prints "txn.Commit/deciding Reply".
func (t Triple) String() string { return t.Machine + "/" + t.State + " " + t.Kind.String() }

// Coverage counts how often each triple occurred.
type Coverage map[Triple]uint64

// tripleCounter is an [sm.Visitor] that counts triples. Its hash table hashes only the event kind and the lengths of
// the names. Strings with the same pointer compare equal without reading their bytes, so most visits read no bytes of
// the names.
type tripleCounter struct {
	buckets [256]*tripleCount
}

type tripleCount struct {
	triple Triple
	count  uint64
	next   *tripleCount
}

// Visit implements [sm.Visitor].
func (v *tripleCounter) Visit(machine, state string, kind ports.EventKind) {
	at := &v.buckets[(uint(kind)+13*uint(len(state))+83*uint(len(machine)))%uint(len(v.buckets))]
	for ; *at != nil; at = &(*at).next {
		if c := *at; c.triple.Kind == kind && c.triple.State == state && c.triple.Machine == machine {
			c.count++
			return
		}
	}
	*at = &tripleCount{triple: Triple{machine, state, kind}, count: 1}
}

// coverage returns the current counts.
func (v *tripleCounter) coverage() Coverage {
	all := Coverage{}
	for _, c := range v.buckets {
		for ; c != nil; c = c.next {
			all[c.triple] = c.count
		}
	}
	return all
}

// Add adds the counts of another run.
func (c Coverage) Add(o Coverage) {
	for t, n := range o {
		c[t] += n
	}
}

// String lists the triples, one per line.
func (c Coverage) String() string {
	var list []Triple
	for t := range c {
		list = append(list, t)
	}
	slices.SortFunc(list, func(a, b Triple) int {
		return cmp.Or(cmp.Compare(a.Machine, b.Machine), cmp.Compare(a.State, b.State), cmp.Compare(a.Kind, b.Kind))
	})
	var b strings.Builder
	for _, t := range list {
		fmt.Fprintln(&b, t)
	}
	return b.String()
}

//go:embed testdata/triples.txt
var reachable string

// Unreached returns the triples that longer runs have reached (testdata/triples.txt) and c has not.
func (c Coverage) Unreached() []string {
	met := map[string]bool{}
	for t := range c {
		met[t.String()] = true
	}
	var list []string
	for line := range strings.Lines(reachable) {
		if t := strings.TrimSpace(line); t != "" && !met[t] {
			list = append(list, t)
		}
	}
	return list
}
