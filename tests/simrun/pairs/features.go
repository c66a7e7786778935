package pairs

import (
	"maps"
	"slices"
)

// set is a set of features, as a bitmap of their numbers.
type set [4]uint64

// The catalogue of features. init builds it, because the functions in the lists of options and calls refer to it, so an
// initializer would form a cycle.
var (
	// features lists the names of all features in ascending order, and numbers maps each name to its index.
	features []string
	numbers  = map[string]int{}
	// optionNamed maps each option's name to the option.
	optionNamed = map[string]*option{}
)

func init() {
	all := slices.Concat(sources, openers, everyClient)
	for i := range options {
		optionNamed[options[i].name] = &options[i]
	}
	all = slices.AppendSeq(all, maps.Keys(optionNamed))
	for _, c := range slices.Concat(calls, closingCalls) {
		all = append(all, c.names...)
	}
	features = slices.Compact(slices.Sorted(slices.Values(all)))
	for i, name := range features {
		numbers[name] = i
	}
	compileRules()
}

// numberOf returns the number of a feature. It panics for a misspelled name.
func numberOf(name string) int {
	n, known := numbers[name]
	if !known {
		panic("no feature " + name)
	}
	return n
}

func setOf(names ...string) set { return set{}.with(names...) }

func (s set) with(names ...string) set {
	for _, name := range names {
		n := numberOf(name)
		s[n/64] |= 1 << (n % 64)
	}
	return s
}

func (s set) without(names ...string) set {
	for _, name := range names {
		n := numberOf(name)
		s[n/64] &^= 1 << (n % 64)
	}
	return s
}

func (s set) union(other set) set {
	for i := range s {
		s[i] |= other[i]
	}
	return s
}

func (s set) hasNumber(n int) bool { return s[n/64]&(1<<(n%64)) != 0 }

func (s set) has(name string) bool { return s.hasNumber(numberOf(name)) }

func (s set) hasAll(other set) bool { return s.union(other) == s }

// lastOf returns the last of the options that is one of the candidates, or "". The last option wins a conflict.
func lastOf(options []string, candidates ...string) string {
	for _, name := range slices.Backward(options) {
		if slices.Contains(candidates, name) {
			return name
		}
	}
	return ""
}
