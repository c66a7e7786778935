package rows

import (
	"bytes"
	"slices"

	"github.com/tikvx/tikvx/ports"
)

// KeyOf returns the key of a pair. For a pair with an error, TiKV omits the key and reports it in the lock.
func KeyOf(p *ports.Pair) []byte {
	switch {
	case p.Err == nil || len(p.Key) > 0:
		return p.Key
	case len(p.Err.Lock.Key) == 0 && len(p.Err.Lock.Shared) > 0:
		return p.Err.Lock.Shared[0].Key
	}
	return p.Err.Lock.Key
}

// Find returns the index of key in the sorted keys. It tries the first key before searching, because that is the common
// case.
func Find(keys [][]byte, key []byte) (int, bool) {
	if len(keys) > 0 && bytes.Equal(keys[0], key) {
		return 0, true
	}
	return slices.BinarySearchFunc(keys, key, bytes.Compare)
}

// Places maps the pairs of a reply to indexes in the sorted list of requested keys. The protocol guarantees no order:
// some stores list locked keys first.
type Places struct {
	keys [][]byte
	// next is the index after that of the last matched key.
	next int
	// matched marks the keys that already have a pair. It is nil while the pairs arrive in key order.
	matched []bool
}

// PlacesAmong returns a Places for keys, which must be sorted and distinct.
func PlacesAmong(keys [][]byte) Places { return Places{keys: keys} }

// Ordered reports whether all pairs so far came in the order of the keys.
func (x *Places) Ordered() bool { return x.matched == nil }

// Of returns the index of the key of pairs[i]. It returns false if the key was not requested or already has a pair.
// Call it for each pair of a reply in order, until it returns false.
func (x *Places) Of(pairs []ports.Pair, i int) (int, bool) {
	key := KeyOf(&pairs[i])
	if x.matched == nil {
		if at, found := Find(x.keys[x.next:], key); found {
			x.next += at + 1
			return x.next - 1, true
		}
		x.matched = make([]bool, len(x.keys))
		for j := range pairs[:i] {
			at, _ := Find(x.keys, KeyOf(&pairs[j]))
			x.matched[at] = true
		}
	}
	at, found := Find(x.keys, key)
	if !found || x.matched[at] {
		return 0, false
	}
	x.matched[at] = true
	return at, true
}
