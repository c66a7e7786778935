package choose

import "fmt"

// Trail is a chooser that records every decision in order. Comparing two trails shows whether two runs made the same
// decisions.
type Trail struct {
	inner   Chooser
	entries []trailEntry
}

type trailEntry struct {
	site     Site
	n, value int
}

// NewTrail returns a trail that delegates to inner.
func NewTrail(inner Chooser) *Trail { return &Trail{inner: inner} }

// Choose implements [Chooser].
func (t *Trail) Choose(site Site, n int) int {
	value := t.inner.Choose(site, n)
	t.entries = append(t.entries, trailEntry{site, n, value})
	return value
}

// Diverges describes the first decision at which other differs from t. It returns "" if the trails are equal.
func (t *Trail) Diverges(other *Trail) string {
	for i := range min(len(t.entries), len(other.entries)) {
		if a, b := t.entries[i], other.entries[i]; a != b {
			return fmt.Sprintf("decision %d: %s, then %s", i, a, b)
		}
	}
	if a, b := len(t.entries), len(other.entries); a != b {
		return fmt.Sprintf("decision %d: %d decisions, then %d", min(a, b), a, b)
	}
	return ""
}

// String prints "delay 3 of 16".
func (s trailEntry) String() string { return fmt.Sprintf("%s %d of %d", s.site, s.value, s.n) }
