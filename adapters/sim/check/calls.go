package check

import (
	"iter"

	"github.com/tikvx/tikvx/adapters/sim"
)

// byCaller is a map from routed calls to values; the zero value is empty. Every request adds a call and removes it, and
// there are few at a time, so that to search a list costs much less than to hash an interface.
type byCaller[V comparable] struct {
	listed []callerValue[V]
	// more are the calls for which the list had no room. No call is in both.
	more map[sim.Caller]V
}

type callerValue[V comparable] struct {
	caller sim.Caller
	value  V
}

const maxListed = 32

func (b *byCaller[V]) empty() bool { return len(b.listed) == 0 && len(b.more) == 0 }

// index returns the place of a call in the list, -1 when it is not there.
func (b *byCaller[V]) index(c sim.Caller) int {
	for i := range b.listed {
		if o := &b.listed[i].caller; o.Addr == c.Addr && o.Sink == c.Sink {
			return i
		}
	}
	return -1
}

func (b *byCaller[V]) get(c sim.Caller) (v V, ok bool) {
	if i := b.index(c); i >= 0 {
		return b.listed[i].value, true
	}
	if len(b.more) > 0 {
		v, ok = b.more[c]
	}
	return v, ok
}

func (b *byCaller[V]) set(c sim.Caller, v V) {
	if i := b.index(c); i >= 0 {
		b.listed[i].value = v
		return
	}
	if len(b.more) > 0 {
		delete(b.more, c)
	}
	if len(b.listed) < maxListed {
		b.listed = append(b.listed, callerValue[V]{c, v})
		return
	}
	if b.more == nil {
		b.more = map[sim.Caller]V{}
	}
	b.more[c] = v
}

func (b *byCaller[V]) remove(c sim.Caller) {
	if v, ok := b.get(c); ok {
		b.removeIf(c, v)
	}
}

// removeIf removes a call if it has the given value, and reports whether it had. Values are compared first, which is
// cheaper.
func (b *byCaller[V]) removeIf(c sim.Caller, v V) bool {
	for i := range b.listed {
		if o := &b.listed[i]; o.value == v && o.caller == c {
			last := len(b.listed) - 1
			*o, b.listed = b.listed[last], b.listed[:last]
			return true
		}
	}
	if had, ok := b.more[c]; ok && had == v {
		delete(b.more, c)
		return true
	}
	return false
}

// values yields the values in no particular order.
func (b *byCaller[V]) values() iter.Seq[V] {
	return func(yield func(V) bool) {
		for i := range b.listed {
			if !yield(b.listed[i].value) {
				return
			}
		}
		for _, v := range b.more {
			if !yield(v) {
				return
			}
		}
	}
}
