package view

import "slices"

// versions follows the values of each key through a run, to find the version with which a transcript compares a value.
// The zero value is ready to use.
type versions struct {
	// latest maps each key to its current value. A deleted key keeps its last one.
	latest map[string]Pair
	// replaced maps each value to the different one that it has last replaced.
	replaced map[Pair]Pair
	// earliest has the first two values of each key, including those of failed writes.
	earliest map[string][]Pair
}

// read notes the pairs that a snapshot has read, and returns the version that each has replaced, by key. They may be
// old, so each becomes the current value only of a key that has none.
func (v *versions) read(pairs []Pair) map[string]Pair {
	before := map[string]Pair{}
	for _, p := range pairs {
		_, known := v.latest[p.Key]
		v.write([]Pair{p}, !known)
		before[p.Key] = v.replaced[p]
	}
	return before
}

// write notes the pairs of a write, and returns the version that each replaces, or would replace if it were applied.
func (v *versions) write(pairs []Pair, applied bool) map[string]Pair {
	if v.latest == nil {
		v.latest, v.replaced, v.earliest = map[string]Pair{}, map[Pair]Pair{}, map[string][]Pair{}
	}
	before := map[string]Pair{}
	for _, p := range pairs {
		if p.Absent {
			continue
		}
		if first := v.earliest[p.Key]; len(first) < 2 && !slices.Contains(first, p) {
			v.earliest[p.Key] = append(first, p)
		}
		current := v.latest[p.Key]
		if current == p {
			before[p.Key] = v.replaced[p]
			continue
		}
		before[p.Key] = current
		if applied {
			v.latest[p.Key], v.replaced[p] = p, current
		}
	}
	return before
}

// other returns a function that finds the version with which to compare a pair: the first different value of its key in
// the candidates, or else among the earliest. It returns the zero pair if there is none.
func (v *versions) other(candidates ...map[string]Pair) func(Pair) Pair {
	return func(p Pair) Pair {
		var others []Pair
		for _, c := range candidates {
			others = append(others, c[p.Key])
		}
		for _, other := range append(others, v.earliest[p.Key]...) {
			if other != (Pair{}) && other != p && !other.Absent {
				return other
			}
		}
		return Pair{}
	}
}

// byKey indexes pairs by their keys.
func byKey(pairs []Pair) map[string]Pair {
	index := make(map[string]Pair, len(pairs))
	for _, p := range pairs {
		index[p.Key] = p
	}
	return index
}
