package pairs

// Coverage records the pairs of features that have run together. The zero value is empty.
//
// A pair that can be used in one call, such as a scan and one of its options, counts only if it was used in one call.
// Any other pair counts if it was used in one transaction of one client. Only calls that returned a checked result
// count, in transactions that ran to their end. A forbidden pair counts once it has caused ErrMisuse.
type Coverage struct {
	inCall, inTxn, refusedInCall, refusedInTxn matrix
	// configured holds the options that were given to Configure.
	configured set
}

// matrix is a symmetric relation between features.
type matrix [len(set{}) * 64]set

// join relates all features of a to all features of b.
func (m *matrix) join(a, b set) {
	for n := range features {
		if a.hasNumber(n) {
			m[n] = m[n].union(b)
		}
		if b.hasNumber(n) {
			m[n] = m[n].union(a)
		}
	}
}

// usage holds the features of each call of one transaction: served for the calls that succeeded, and refused for those
// that failed with ErrMisuse.
type usage struct {
	served, refused []set
	configured      set
}

// add records a transaction. It does nothing for a nil Coverage.
func (c *Coverage) add(u *usage) {
	if c == nil {
		return
	}
	c.configured = c.configured.union(u.configured)
	var served set
	for _, s := range u.served {
		c.inCall.join(s, s)
		served = served.union(s)
	}
	c.inTxn.join(served, served)
	for _, s := range u.refused {
		if _, exclusions := violated(s); exclusions <= 1 { // otherwise the cause of the refusal is ambiguous
			c.refusedInCall.join(s, s)
		}
		served = served.union(s)
		c.refusedInTxn.join(s, served)
	}
}

// pair is two different features. If inCall is set, it is covered only by one call that has both. If refused is set,
// the pair is forbidden, and is covered only by an ErrMisuse.
type pair struct {
	a, b            int
	inCall, refused bool
}

func (p pair) String() string { return features[p.a] + " with " + features[p.b] }

// allPairs returns every pair of features.
func allPairs() []pair {
	var all []pair
	for a := range features {
		for b := range a {
			all = append(all, pair{a: a, b: b, refused: incompatible(features[a], features[b])})
		}
	}
	for _, c := range calls {
		var accepted matrix
		scope := c.scope()
		accepted.join(scope, scope)
		if c.on == onSnapshot {
			accepted.join(scope, setOf(sources...))
		}
		for i := range all {
			if p := &all[i]; !p.inCall && accepted[p.a].hasNumber(p.b) {
				_, exclusions := violated(setOf(c.names[0], features[p.a], features[p.b]))
				p.inCall = p.refused || exclusions == 0
			}
		}
	}
	return all
}

// has reports whether a pair has run.
func (c *Coverage) has(p pair) bool {
	m := &c.inTxn
	switch {
	case p.refused && p.inCall:
		m = &c.refusedInCall
	case p.refused:
		m = &c.refusedInTxn
	case p.inCall:
		m = &c.inCall
	}
	return m[p.a].hasNumber(p.b)
}
