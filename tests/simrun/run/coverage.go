package run

import (
	"cmp"
	_ "embed" // the triples that are known to be reached
	"fmt"
	"slices"
	"strings"

	"github.com/tikvx/tikvx/ports"
)

// Triple is a machine in a state that is given an event.
type Triple struct {
	Machine, State string
	Kind           ports.EventKind
}

var kindNames = [ports.EventKinds]string{
	ports.EventStart: "Start", ports.EventReply: "Reply", ports.EventLost: "Lost", ports.EventUnsent: "Unsent",
	ports.EventTimer: "Timer", ports.EventTimestamp: "Timestamp", ports.EventPlaced: "Placed",
	ports.EventRefused: "Refused", ports.EventProbed: "Probed", ports.EventCancel: "Cancel", ports.EventAsk: "Ask",
	ports.EventTell: "Tell", ports.EventLearn: "Learn", ports.EventSweep: "Sweep",
}

// String prints "txn.Commit/deciding Reply".
func (t Triple) String() string { return t.Machine + "/" + t.State + " " + kindNames[t.Kind] }

// Coverage is how often each triple was met.
type Coverage map[Triple]uint64

// visits counts, as an [sm.Visitor], what is met. Triples are found by the lengths of their names: names that are the
// same string are equal without a look at their bytes, so that most visits read none.
type visits struct {
	lists [256]*visited
}

type visited struct {
	triple Triple
	times  uint64
	next   *visited
}

// Visit implements [sm.Visitor].
func (v *visits) Visit(machine, state string, kind ports.EventKind) {
	at := &v.lists[(uint(kind)+13*uint(len(state))+83*uint(len(machine)))%uint(len(v.lists))]
	for ; *at != nil; at = &(*at).next {
		if c := *at; c.triple.Kind == kind && c.triple.State == state && c.triple.Machine == machine {
			c.times++
			return
		}
	}
	*at = &visited{triple: Triple{machine, state, kind}, times: 1}
}

// coverage returns what was counted so far.
func (v *visits) coverage() Coverage {
	all := Coverage{}
	for _, c := range v.lists {
		for ; c != nil; c = c.next {
			all[c.triple] = c.times
		}
	}
	return all
}

// Add adds what another run covered.
func (c Coverage) Add(o Coverage) {
	for t, n := range o {
		c[t] += n
	}
}

// String lists the triples, a line each.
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

// Unreached returns the triples that longer runs have met and this coverage has not.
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
