package proptest

import (
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/tikvx/tikvx/ports"
)

// second is a time or a duration, in seconds, on the clocks by which stores expire raw keys.
type second int64

// never is the expiry time of a key without a TTL.
const never second = math.MaxInt64

func secondOf(at ports.Instant) second { return second(at / 1e9) }

// cell is the content of a raw key: absent, or a value that expires at some second between min and max.
type cell struct {
	value    string
	found    bool
	min, max second
}

// rawWrite is a write of a raw key: a value, or a deletion.
type rawWrite struct {
	value   string
	deleted bool
	ttl     second
	began   second
	// compares is set for a compare-and-swap. It takes effect only if the key holds old or, if absent is set, does not
	// exist.
	compares, absent bool
	old              string
	// repeated is set if the write can take effect more than once.
	repeated bool
}

// matches reports whether the write's comparison, if any, succeeds on c.
func (w *rawWrite) matches(c cell) bool {
	return !w.compares || c.found == !w.absent && (w.absent || c.value == w.old)
}

// cell returns the key's content after the write, given that the write takes effect no later than until.
func (w *rawWrite) cell(until second) cell {
	switch {
	case w.deleted:
		return cell{}
	case w.ttl == 0:
		return cell{value: w.value, found: true, min: never, max: never}
	}
	return cell{value: w.value, found: true, min: w.began + w.ttl, max: until + w.ttl}
}

// possibleState is one possible state of a raw key. pending is a bit set of the writes that may still take effect,
// indexed like rawKey.writes.
type possibleState struct {
	cell
	pending uint64
}

// covers reports whether every state that is reachable from o is also reachable from p.
func (p possibleState) covers(o possibleState) bool {
	return p.value == o.value && p.found == o.found && p.min <= o.min && p.max >= o.max && p.pending|o.pending == p.pending
}

// rawKey models a raw key as the set of its possible states after the calls so far.
type rawKey struct {
	states []possibleState
	writes []rawWrite
}

func newRawKey() *rawKey { return &rawKey{states: []possibleState{{}}} }

// add adds a state unless an existing state covers it, and reports whether it was added.
func (k *rawKey) add(p possibleState) bool {
	if slices.ContainsFunc(k.states, func(o possibleState) bool { return o.covers(p) }) {
		return false
	}
	k.states = append(slices.DeleteFunc(k.states, p.covers), p)
	return true
}

// advance adds all states that are reachable by the given second, as TTLs expire and pending writes take effect.
func (k *rawKey) advance(until second) {
	for next := slices.Clone(k.states); len(next) > 0; {
		p := next[0]
		next = next[1:]
		var then []possibleState
		if p.found && p.min <= until {
			then = append(then, possibleState{pending: p.pending})
		}
		for i := range k.writes {
			w := &k.writes[i]
			if p.pending&(1<<i) == 0 || !w.matches(p.cell) {
				continue
			}
			after := possibleState{cell: w.cell(until), pending: p.pending}
			if !w.repeated {
				after.pending &^= 1 << i
			}
			then = append(then, after)
		}
		for _, p := range then {
			if k.add(p) {
				next = append(next, p)
			}
		}
	}
}

// filter keeps the states for which consistent returns true, and reports whether any such state exists. If none exists,
// filter leaves the set unchanged.
func (k *rawKey) filter(consistent func(*possibleState) bool) bool {
	var left []possibleState
	for _, p := range k.states {
		if consistent(&p) {
			left = append(left, p)
		}
	}
	if left == nil {
		return false
	}
	k.states = nil
	for _, p := range left {
		k.add(p)
	}
	return true
}

// observation is the result that a call returned for one key.
type observation struct {
	value string
	found bool
	// keyOnly is set if the call returns no values.
	keyOnly bool
}

// observe reports whether the observation was possible at some time during a call, and drops the states that contradict
// the observation.
func (k *rawKey) observe(a observation, began, ended second) bool {
	k.advance(ended)
	return k.filter(func(p *possibleState) bool { return p.consistentWith(a, began) })
}

// consistentWith reports whether the state agrees with an observation. A value that was found had not expired when the
// call began.
func (p *possibleState) consistentWith(a observation, began second) bool {
	if !a.found || !p.found {
		return a.found == p.found
	}
	p.min = max(p.min, began+1)
	return p.max > began && (a.keyOnly || a.value == p.value)
}

// write applies a write that took effect during a call. A repeated write can take effect again later.
func (k *rawKey) write(w rawWrite, ended second) {
	k.advance(ended)
	late := uint64(0)
	if w.repeated {
		late = k.register(w)
	}
	k.filter(func(p *possibleState) bool {
		*p = possibleState{w.cell(ended), p.pending | late}
		return true
	})
}

// addPending adds a write that may take effect at any time from now on.
func (k *rawKey) addPending(w rawWrite) {
	late := k.register(w)
	k.filter(func(p *possibleState) bool {
		p.pending |= late
		return true
	})
}

// register appends a write that may take effect later to k.writes, and returns its bit.
func (k *rawKey) register(w rawWrite) uint64 {
	k.writes = append(k.writes, w)
	return 1 << (len(k.writes) - 1)
}

// String lists the key's possible values.
func (k *rawKey) String() string {
	var list []string
	for _, p := range k.states {
		list = append(list, observation{value: p.value, found: p.found}.String())
	}
	return strings.Join(list, " or ")
}

func (a observation) String() string {
	switch {
	case !a.found:
		return "absent"
	case a.keyOnly:
		return "present"
	}
	return strconv.Quote(a.value)
}
