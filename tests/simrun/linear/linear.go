// Package linear checks whether calls that overlap in time can be put into one order, as package porcupine does, whose
// models and operations it takes. It needs memory for the calls that are under way at one time, not for all that came
// before, so that a history can be long.
//
// The search follows time. A call takes effect at the latest when it returns: then it is put into the order, behind
// others that are under way if need be. What is left is a set of situations: the state, and the calls that have taken
// effect and not returned yet. (Lowe, Testing for linearizability, 2017: just-in-time linearization.)
package linear

import (
	"cmp"
	"encoding/binary"
	"math"
	"slices"
	"time"

	"github.com/anishathalye/porcupine"
)

type (
	// Model is the sequential specification. Its states must be comparable.
	Model = porcupine.Model
	// Operation is a call. One that returns at the greatest int64 has no answer: it takes effect at any time after it
	// was called, or not at all.
	Operation = porcupine.Operation
)

// The results of a check.
const (
	Ok      = porcupine.Ok
	Illegal = porcupine.Illegal
)

// Orders has, for each part of a history, the longest order that was found.
type Orders [][][]Operation

// PartialLinearizationsOperations returns them.
func (o Orders) PartialLinearizationsOperations() [][][]Operation { return o }

// CheckOperationsVerbose checks each part of a history by itself. There is no limit to its time.
func CheckOperationsVerbose(m Model, history []Operation, _ time.Duration) (porcupine.CheckResult, Orders) {
	result, orders := Ok, Orders{}
	for _, part := range m.Partition(history) {
		s := search{model: &m, calls: part}
		order, ok := s.run()
		if !ok {
			result = Illegal
		}
		orders = append(orders, [][]Operation{order})
	}
	return result, orders
}

type search struct {
	model *Model
	calls []Operation
	// open are the calls that have not returned.
	open []int
}

// situation is what can be the case at a time.
type situation struct {
	state any
	// done are the calls that have taken effect and will return; used those that have, and have no answer. Both ascend.
	done, used []int
	// last is the end of the order that led here.
	last *placed
}

// placed is a call in an order.
type placed struct {
	call, length int
	before       *placed
}

// event is the begin or the end of a call.
type event struct {
	at   int64
	ends int
	call int
}

// run returns an order of all calls, or the longest one that was found.
func (s *search) run() (order []Operation, ok bool) {
	var events []event
	for i := range s.calls {
		events = append(events, event{s.calls[i].Call, 0, i})
		if s.answered(i) {
			events = append(events, event{s.calls[i].Return, 1, i})
		}
	}
	slices.SortStableFunc(events, func(a, b event) int { return cmp.Or(cmp.Compare(a.at, b.at), a.ends-b.ends) })
	now := []situation{{state: s.model.Init()}}
	for _, e := range events {
		if e.ends == 0 {
			s.open = append(s.open, e.call)
			continue
		}
		next := s.end(now, e.call)
		if len(next) == 0 {
			return s.longest(now), false
		}
		now = next
		s.open = slices.DeleteFunc(s.open, func(call int) bool { return call == e.call })
	}
	return s.calls, true
}

func (s *search) answered(call int) bool { return s.calls[call].Return != math.MaxInt64 }

// end returns the situations in which a call has taken effect and returned.
func (s *search) end(now []situation, call int) []situation {
	met, next := known{}, known{}
	var ended []situation
	for _, from := range now {
		met.add(&from)
	}
	for todo := now; len(todo) > 0; {
		var further []situation
		for i := range todo {
			from := &todo[i]
			if at, found := slices.BinarySearch(from.done, call); found {
				to := *from
				to.done = slices.Delete(slices.Clone(from.done), at, at+1)
				if next.add(&to) {
					ended = append(ended, to)
				}
				continue
			}
			for _, other := range s.open {
				if to, ok := s.take(from, other); ok && met.add(&to) {
					further = append(further, to)
				}
			}
		}
		todo = further
	}
	return ended
}

// take lets a call take effect, if it has not, can, and need not wait: one without an answer that changes nothing need
// not take effect at all.
func (s *search) take(from *situation, call int) (situation, bool) {
	to := *from
	list := &to.done
	if !s.answered(call) {
		list = &to.used
	}
	at, found := slices.BinarySearch(*list, call)
	if found {
		return to, false
	}
	ok, state := s.model.Step(from.state, s.calls[call].Input, s.calls[call].Output)
	if !ok || !s.answered(call) && s.model.Equal(state, from.state) {
		return to, false
	}
	*list = slices.Insert(slices.Clone(*list), at, call)
	to.state, to.last = state, &placed{call: call, length: 1, before: from.last}
	if from.last != nil {
		to.last.length += from.last.length
	}
	return to, true
}

// longest returns the longest order that led to one of the situations.
func (s *search) longest(list []situation) []Operation {
	length := func(at *placed) int {
		if at == nil {
			return 0
		}
		return at.length
	}
	var order []Operation
	best := slices.MaxFunc(list, func(a, b situation) int { return length(a.last) - length(b.last) })
	for at := best.last; at != nil; at = at.before {
		order = append(order, s.calls[at.call])
	}
	slices.Reverse(order)
	return order
}

// known are situations that were met: by state and done calls, the sets of calls without an answer that were used.
type known map[key][][]int

type key struct {
	state any
	done  string
}

// add returns false if as good a situation is known: an equal one that has used no other calls.
func (k known) add(s *situation) bool {
	var done []byte
	for _, call := range s.done {
		done = binary.AppendUvarint(done, uint64(call))
	}
	at := key{s.state, string(done)}
	for _, used := range k[at] {
		if !slices.ContainsFunc(used, func(call int) bool {
			_, found := slices.BinarySearch(s.used, call)
			return !found
		}) {
			return false
		}
	}
	k[at] = append(k[at], s.used)
	return true
}
