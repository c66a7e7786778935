package backup

import (
	"slices"

	"github.com/tikvx/tikvx/ports"
)

// The functions of this file find, from names alone, where two writers have recorded the same time in one copy.

// overlaps reports whether two segments share a moment, or a base lies strictly inside a segment.
func (e entry) overlaps(other entry) bool { return e.after < other.through && other.after < e.through }

// has reports whether a moment lies in a segment.
func (e entry) has(at ports.Timestamp) bool { return e.after < at && at <= e.through }

// overlapping returns the segments that overlap another one.
func (c catalog) overlapping() (segments []entry) {
	var end ports.Timestamp
	for i, s := range c.segments {
		if s.after < end || i+1 < len(c.segments) && s.overlaps(c.segments[i+1]) {
			segments = append(segments, s)
		}
		end = max(end, s.through)
	}
	return segments
}

// overlaps returns the spans that more than one segment has.
func (c catalog) overlaps() (spans []Overlap) {
	var end ports.Timestamp
	for _, s := range c.segments {
		through, last := min(end, s.through), len(spans)-1
		switch {
		case through <= s.after:
		case last >= 0 && s.after <= spans[last].Through:
			spans[last].Through = max(spans[last].Through, through)
		default:
			spans = append(spans, Overlap{From: s.after + 1, Through: through})
		}
		end = max(end, s.through)
	}
	return spans
}

// junctions maps each timestamp to the segments that end there, and to those that begin there.
func (c catalog) junctions() (ending, beginning map[ports.Timestamp][]entry) {
	ending, beginning = map[ports.Timestamp][]entry{}, map[ports.Timestamp][]entry{}
	for _, s := range c.segments {
		ending[s.through] = append(ending[s.through], s)
		beginning[s.after] = append(beginning[s.after], s)
	}
	return ending, beginning
}

// otherChains returns chains that restore the same moment as own, through other segments. Chains that part and meet
// again have exponentially many combinations, so each result takes the least used segment at every junction.
func (c catalog) otherChains(own []entry, at ports.Timestamp) (chains [][]entry) {
	links, uses := c.links(), map[entry]int{}
	c.segments = slices.DeleteFunc(slices.Clone(c.segments), func(s entry) bool { return links[s.after].base == 0 })
	ending, _ := c.junctions()
	lasts := slices.DeleteFunc(c.segments, func(s entry) bool { return !s.has(at) || s.through == own[0].through })
	for _, e := range own {
		uses[e]++
	}
	for {
		var chain []entry
		isNew := false
		for choices := lasts; len(choices) > 0; {
			s := slices.MinFunc(choices, func(a, b entry) int { return uses[a] - uses[b] })
			isNew = isNew || uses[s] == 0
			uses[s]++
			chain = append(chain, s)
			if links[s.after].base == s.after {
				chain = append(chain, baseAt(s.after))
				break
			}
			choices = ending[s.after]
		}
		if !isNew {
			return chains
		}
		slices.Reverse(chain)
		chains = append(chains, chain)
	}
}

// successors returns the segments that continue a file, up to the end of its history.
func (c catalog) successors(e entry) (later []entry) {
	for _, s := range c.segments {
		if s.after == e.through {
			later = append(later, s)
			e = s
		}
	}
	return later
}

// historyOf returns a file with the segments and bases before and after it, as far as no other history shares them.
func (c catalog) historyOf(e entry) []entry {
	ending, beginning := c.junctions()
	files := []entry{e}
	for ts := e.after; len(beginning[ts]) <= 1; ts = ending[ts][0].after {
		files = append(files, baseAt(ts))
		if len(ending[ts]) != 1 {
			break
		}
		files = append(files, ending[ts][0])
	}
	for open := []ports.Timestamp{e.through}; len(open) > 0; open = open[1:] {
		if len(ending[open[0]]) > 1 {
			continue
		}
		files = append(files, baseAt(open[0]))
		for _, s := range beginning[open[0]] {
			files = append(files, s)
			open = append(open, s.through)
		}
	}
	return files
}
