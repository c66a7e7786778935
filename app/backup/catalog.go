package backup

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/tikvx/tikvx/ports"
)

// The functions of this file decide from names alone which moments are restorable, and which files may be deleted.

type kind uint8

const (
	baseKind kind = iota
	segmentKind
	markerKind
	noteKind
)

// entry is the parsed name of a base, a segment, a mismatch marker or a note. A segment holds the changes in
// (after, through]. For the other kinds, both fields are the timestamp.
type entry struct {
	kind           kind
	after, through ports.Timestamp
}

func baseAt(ts ports.Timestamp) entry   { return entry{baseKind, ts, ts} }
func markerAt(ts ports.Timestamp) entry { return entry{markerKind, ts, ts} }
func noteAt(ts ports.Timestamp) entry   { return entry{noteKind, ts, ts} }

// affixes has the text before and after the timestamps in the names of each kind.
var affixes = [...]struct{ prefix, suffix string }{
	baseKind: {"base-", ".jsonl.gz"}, segmentKind: {"changes-", ".jsonl.gz"}, markerKind: {"mismatch-", ""},
	noteKind: {"backup-", ".json"},
}

func (e entry) name() string {
	a := affixes[e.kind]
	if e.kind == segmentKind {
		return fmt.Sprintf("%s%020d-%020d%s", a.prefix, uint64(e.after), uint64(e.through), a.suffix)
	}
	return fmt.Sprintf("%s%020d%s", a.prefix, uint64(e.through), a.suffix)
}

// parseName is the inverse of entry.name.
func parseName(name string) (entry, bool) {
	parse := func(digits string) ports.Timestamp {
		n, err := strconv.ParseUint(digits, 10, 64)
		if err != nil || len(digits) != 20 {
			return 0
		}
		return ports.Timestamp(n)
	}
	for k, a := range affixes {
		digits, hasPrefix := strings.CutPrefix(name, a.prefix)
		digits, hasSuffix := strings.CutSuffix(digits, a.suffix)
		if !hasPrefix || !hasSuffix {
			continue
		}
		after, through, hasTwo := strings.Cut(digits, "-")
		if kind(k) == segmentKind {
			e := entry{segmentKind, parse(after), parse(through)}
			return e, 0 < e.after && e.after < e.through
		}
		ts := parse(after)
		return entry{kind(k), ts, ts}, ts != 0 && !hasTwo
	}
	return entry{}, false
}

// catalog lists the files of a folder. The bases, segments and notes are in ascending order.
type catalog struct {
	bases, segments, markers, notes []entry
	// witnesses are the damaged bases whose first line is intact. They restore nothing, but a later marker still covers
	// only the changes after them.
	witnesses []entry
}

func newCatalog(entries []entry) (c catalog) {
	slices.SortFunc(entries, func(a, b entry) int {
		return cmp.Or(cmp.Compare(a.after, b.after), cmp.Compare(a.through, b.through))
	})
	for _, e := range entries {
		list := [...]*[]entry{&c.bases, &c.segments, &c.markers, &c.notes}[e.kind]
		*list = append(*list, e)
	}
	return c
}

// without returns a copy of the catalog without the given bases and segments.
func (c catalog) without(entries ...entry) catalog {
	drop := map[entry]bool{}
	for _, e := range entries {
		drop[e] = true
	}
	isDropped := func(e entry) bool { return drop[e] }
	c.bases = slices.DeleteFunc(slices.Clone(c.bases), isDropped)
	c.segments = slices.DeleteFunc(slices.Clone(c.segments), isDropped)
	return c
}

// newest returns the file whose name has the greatest timestamp. It prefers a segment, and is zero if there is none.
func (c catalog) newest() (newest entry) {
	for _, e := range slices.Concat(c.bases, c.segments) {
		if e.through >= newest.through {
			newest = e
		}
	}
	return newest
}

// link describes the chain of files that reaches a timestamp: the timestamp of its base, and its last file.
type link struct {
	base ports.Timestamp
	last entry
}

// links returns the timestamps at which a chain of files ends, each with its newest base.
func (c catalog) links() map[ports.Timestamp]link {
	links := map[ports.Timestamp]link{}
	for _, b := range c.bases {
		links[b.through] = link{b.through, b}
	}
	for _, s := range c.segments {
		if base := links[s.after].base; base > links[s.through].base {
			links[s.through] = link{base, s}
		}
	}
	return links
}

// chain returns the files that restore a moment: a base, and then its segments. It is empty if there are none.
func (c catalog) chain(at ports.Timestamp) (files []entry) {
	links := c.links()
	end := links[at]
	for _, s := range c.segments {
		if base := links[s.after].base; s.after < at && at < s.through && base > end.base {
			end = link{base, s}
		}
	}
	if end.base == 0 {
		return nil
	}
	for files = append(files, end.last); end.last.kind != baseKind; files = append(files, end.last) {
		end = links[end.last.after]
	}
	slices.Reverse(files)
	return files
}

// isMismatched reports whether a mismatch marker covers any of the changes in (base, at]. A marker covers the changes
// between the preceding base and its own timestamp.
func (c catalog) isMismatched(base, at ports.Timestamp) bool {
	return at > base && slices.ContainsFunc(c.markers, func(m entry) bool {
		isBetween := func(b entry) bool { return at <= b.through && b.through < m.through }
		return m.through > base && !slices.ContainsFunc(c.bases, isBetween) && !slices.ContainsFunc(c.witnesses, isBetween)
	})
}

// intervals returns the restorable moments.
func (c catalog) intervals() (merged []Interval) {
	var pieces []Interval
	links := c.links()
	for ts, l := range links {
		pieces = append(pieces, Interval{ts, ts, c.isMismatched(l.base, ts)})
	}
	for _, s := range c.segments {
		if base := links[s.after].base; base != 0 && s.after+1 < s.through {
			pieces = append(pieces, Interval{s.after + 1, s.through - 1, c.isMismatched(base, s.through-1)})
		}
	}
	slices.SortFunc(pieces, func(a, b Interval) int {
		return cmp.Or(cmp.Compare(a.From, b.From), cmp.Compare(a.Through, b.Through))
	})
	for _, p := range pieces {
		n := len(merged) - 1
		switch {
		case n < 0 || p.From-1 > merged[n].Through:
			merged = append(merged, p)
		case p.Through <= merged[n].Through:
		case p.Mismatch == merged[n].Mismatch:
			merged[n].Through = p.Through
		default:
			p.From = merged[n].Through + 1
			merged = append(merged, p)
		}
	}
	return merged
}

// gapsOf returns the spans between intervals that cannot be restored.
func gapsOf(intervals []Interval) (gaps []Span) {
	for i := 1; i < len(intervals); i++ {
		if intervals[i].From-1 > intervals[i-1].Through {
			gaps = append(gaps, Span{intervals[i-1].Through, intervals[i].From})
		}
	}
	return gaps
}

// gaps returns the gaps between the catalog's intervals, and before them the span of the segments that have lost their
// base. Retention leaves such segments behind if it is interrupted, but only before a base that is older than keep,
// which is 0 if it is not known.
func (c catalog) gaps(intervals []Interval, keep time.Duration) []Span {
	if keep == 0 || len(intervals) == 0 || len(c.segments) == 0 {
		return gapsOf(intervals)
	}
	lost := Span{c.segments[0].after, intervals[0].From}
	if lost.After >= lost.Before || lost.Before <= shift(intervals[len(intervals)-1].Through, -keep) {
		return gapsOf(intervals)
	}
	return append([]Span{lost}, gapsOf(intervals)...)
}

// missing returns the absent files that later segments need: one segment for each hole, or a base if there is none. It
// ignores segments before the oldest base, which an interrupted deletion has left behind.
func (c catalog) missing() (files []entry) {
	if len(c.bases) == 0 {
		if len(c.segments) > 0 {
			files = append(files, baseAt(c.segments[0].after))
		}
		return files
	}
	var end ports.Timestamp
	for _, e := range c.inOrder() {
		if end != 0 && e.kind == segmentKind && e.after > end {
			files = append(files, entry{segmentKind, end, e.after})
		}
		if end != 0 || e.kind == baseKind {
			end = max(end, e.through)
		}
	}
	return files
}

// inOrder returns the bases and segments by their first timestamp. A base precedes its segments.
func (c catalog) inOrder() []entry {
	all := slices.Concat(c.bases, c.segments)
	slices.SortStableFunc(all, func(a, b entry) int { return cmp.Compare(a.after, b.after) })
	return all
}

// oldestNeeded returns the oldest base that retention must keep: the newest one at or before the horizon whose
// timestamp is not strictly inside a segment. That base and the later files restore every moment since the horizon that
// the whole folder restores. If the horizon lies in a gap, the result is the last base before the gap.
func (c catalog) oldestNeeded(horizon ports.Timestamp) (base entry, ok bool) {
	for _, b := range slices.Backward(c.bases) {
		passes := func(s entry) bool { return s.after < b.through && b.through < s.through }
		if b.through <= horizon && !slices.ContainsFunc(c.segments, passes) {
			return b, true
		}
	}
	return entry{}, false
}

// precedes reports whether a file serves only the moments before a base.
func (e entry) precedes(base entry) bool {
	return e.through <= base.through && e != base && e != noteAt(base.through)
}

// before returns the files that are obsolete if base and all later files are kept. The caller must delete bases before
// rest, which lists the segments, markers and notes.
func (c catalog) before(base entry) (bases, rest []entry) {
	isKept := func(e entry) bool { return !e.precedes(base) }
	bases = slices.DeleteFunc(slices.Clone(c.bases), isKept)
	return bases, slices.DeleteFunc(slices.Concat(c.segments, c.markers, c.notes), isKept)
}
