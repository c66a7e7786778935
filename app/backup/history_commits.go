package backup

import (
	"context"
	"errors"
	"hash/maphash"
	"slices"
	"sort"

	"github.com/tikvx/tikvx/app/internal/dumpfile"
	"github.com/tikvx/tikvx/ports"
)

// commitList summarises the changes of a segment that have their true commit timestamps.
type commitList struct {
	entry
	// isBlind is set if the segment has compared all keys of the backup, and so shows no commit.
	isBlind bool
	commits []commitSum
}

// commitSum is the sum of the hashes of the changes at one timestamp, which may come in any order.
type commitSum struct {
	at  ports.Timestamp
	sum uint64
}

// checkCommits returns [ErrDiverged] if two intact segments have different commits in (after, through].
func (h historyCheck) checkCommits(ctx context.Context, after, through ports.Timestamp) error {
	span, seed := entry{segmentKind, after, through}, maphash.MakeSeed()
	segments := slices.DeleteFunc(slices.Clone(h.contested), func(s entry) bool { return !s.overlaps(span) })
	h.expect(segments)
	var open []commitList
	for _, s := range segments {
		list, err := h.readCommits(ctx, s, span, seed)
		if errors.Is(err, ErrDamaged) {
			continue
		} else if err != nil {
			return err
		}
		open = slices.DeleteFunc(open, func(l commitList) bool { return !l.overlaps(s) })
		if i := slices.IndexFunc(open, list.contradicts); i >= 0 {
			return h.divergence(open[i].entry, s)
		}
		open = append(open, list)
	}
	return nil
}

func (h historyCheck) readCommits(ctx context.Context, s, span entry, seed maphash.Seed) (commitList, error) {
	l := commitList{entry: s}
	err := h.read(ctx, s, func(r *fileReader) error {
		compared := r.segment.compared
		l.isBlind = compared != nil && sameRange(compared.keys, h.keys)
		return dumpfile.Drain(r, func(p dumpfile.Pair) error {
			at := r.segment.timestamp
			if !span.has(at) || !h.selected.Contains(p.Key) || compared != nil && compared.keys.Contains(p.Key) {
				return nil
			}
			if n := len(l.commits); n == 0 || l.commits[n-1].at != at {
				l.commits = append(l.commits, commitSum{at: at})
			}
			change := [3]uint64{maphash.Bytes(seed, p.Key), maphash.Bytes(seed, p.Value), uint64(p.Expires)}
			l.commits[len(l.commits)-1].sum += maphash.Comparable(seed, change)
			return nil
		})
	})
	return l, err
}

// contradicts reports whether two lists differ in the time that they share. Keys that only one segment has compared
// have no commits in the other, which has proven them unchanged.
func (l commitList) contradicts(other commitList) bool {
	return !l.isBlind && !other.isBlind && !slices.Equal(l.within(other.entry), other.within(l.entry))
}

func (l commitList) within(s entry) []commitSum {
	firstAfter := func(ts ports.Timestamp) int {
		return sort.Search(len(l.commits), func(i int) bool { return l.commits[i].at > ts })
	}
	return l.commits[firstAfter(s.after):firstAfter(s.through)]
}
