package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/internal/callerr"
	"github.com/tikvx/tikvx/app/internal/dumpfile"
	"github.com/tikvx/tikvx/ports"
)

// This file keeps readers from choosing between two histories. Overlapping segments agree if two folders have followed
// one cluster. They disagree if an early release has continued a copy after its cluster returned to a disk snapshot.

// dropHistories removes from the catalog the histories that the named files belong to.
func (f *folder) dropHistories(op string, names []string) error {
	all := f.catalog
	for _, name := range names {
		e, _ := parseName(name)
		if !slices.Contains(all.inOrder(), e) {
			return callerr.Misuse(op, "WithoutHistory", "must be the file name of a segment or a base of the backup")
		}
		f.catalog = f.without(all.historyOf(e)...)
	}
	f.contested = f.overlapping()
	return nil
}

// divergence returns the error for two files of histories that disagree.
func (f *folder) divergence(a, b entry) error {
	end := func(e entry) string { return describe(lastOf(append([]entry{e}, f.successors(e)...)).through) }
	return fmt.Errorf("%w: the history with the file %s ends at %s, and the one with %s at %s", ErrDiverged,
		a.name(), end(a), b.name(), end(b))
}

func lastOf(chain []entry) entry { return chain[len(chain)-1] }

// historyCheck compares what the histories in a folder have of a key range.
type historyCheck struct {
	*folder
	selected app.KeyRange
	tempDir  string
}

// checkSpan returns [ErrDiverged] if the histories have different commits in an overlap, or different pairs at its end.
// It leaves damaged files to the caller.
func (h historyCheck) checkSpan(ctx context.Context, o Overlap) error {
	if err := h.checkCommits(ctx, o.From-1, o.Through); err != nil {
		return err
	}
	if err := h.checkMoment(ctx, o.Through); !errors.Is(err, ErrDamaged) {
		return err
	}
	return nil
}

// checkMoment returns [ErrDiverged] if the pairs at a moment depend on the choice of a chain. If a file of another
// chain is damaged or missing, it compares the commits in the remaining segments instead.
func (h historyCheck) checkMoment(ctx context.Context, at ports.Timestamp) error {
	if len(h.contested) == 0 {
		return nil
	}
	own := h.chain(at)
	if len(own) == 0 {
		return nil
	}
	compared, isDamaged := []entry{lastOf(own)}, false
	for _, other := range h.otherChains(own, at) {
		var defect *FileError
		switch differ, err := h.differ(ctx, own, other, at); {
		case errors.As(err, &defect) && !slices.Contains(own, defect.entry):
			isDamaged = true
		case err != nil:
			return err
		case differ:
			for lastOf(own) == lastOf(other) {
				own, other = own[:len(own)-1], other[:len(other)-1]
			}
			return h.divergence(lastOf(own), lastOf(other))
		}
		compared = append(compared, lastOf(other))
	}
	isLeft := func(s entry) bool { return s.has(at) && !slices.Contains(compared, s) }
	if !isDamaged && !slices.ContainsFunc(h.contested, isLeft) {
		return nil
	}
	after := own[0].through
	for _, o := range (catalog{segments: h.contested}).overlaps() {
		if at <= o.Through {
			after = min(after, o.From-1)
		}
	}
	return h.checkCommits(ctx, after, at)
}

// differ reports whether two chains contradict each other at a moment.
func (h historyCheck) differ(ctx context.Context, a, b []entry, at ports.Timestamp) (bool, error) {
	inexact, err := h.inexactAt(ctx, lastOf(a), lastOf(b), at)
	if err != nil {
		return false, err
	}
	sums, err := h.checksums(ctx, inexact, state{a, at}, state{b, at})
	switch {
	case err != nil || sums[0] == sums[1]:
		return false, err
	case sums[0].exact != sums[1].exact:
		return true, nil
	}
	if misses, err := h.misses(ctx, a, b, inexact); misses || err != nil {
		return misses, err
	}
	return h.misses(ctx, b, a, inexact)
}

// inexactAt returns the ranges for which two files have a moment only as of different times.
func (h historyCheck) inexactAt(ctx context.Context, a, b entry, at ports.Timestamp) (ranges []app.KeyRange, _ error) {
	for _, e := range []entry{a, b} {
		if a == b || e.through == at {
			continue
		}
		err := h.read(ctx, e, func(r *fileReader) error {
			if r.segment.compared != nil {
				ranges = append(ranges, r.segment.compared.keys)
			}
			return nil
		})
		if err != nil {
			return nil, err
		}
	}
	return ranges, nil
}

// misses reports whether the history of the chain idle lacks writes to compared keys that the chain busy has. The two
// have sampled these keys at different times, so a mere difference proves nothing. It counts if idle has the same pairs
// before and after the last file of busy, and busy has other pairs at both ends of that file.
func (h historyCheck) misses(ctx context.Context, idle, busy []entry, inexact []app.KeyRange) (bool, error) {
	span := lastOf(busy)
	idle = slices.Concat(idle, h.successors(lastOf(idle)))
	before, after := idle[0].through, lastOf(idle).through
	for _, e := range idle {
		if e.through <= span.after {
			before = e.through
		}
		if e.through >= span.through {
			after = min(after, e.through)
		}
	}
	if after < span.through {
		return false, nil
	}
	sums, err := h.checksums(ctx, inexact,
		state{idle, before}, state{idle, after}, state{busy, span.after}, state{busy, span.through})
	if err != nil {
		return false, err
	}
	constant := sums[0].inexact
	return sums[1].inexact == constant && sums[2].inexact != constant && sums[3].inexact != constant, nil
}

// state names the pairs that a chain has at a timestamp.
type state struct {
	chain []entry
	at    ports.Timestamp
}

// stateSum has the checksums of a state's pairs outside and inside the inexact ranges.
type stateSum struct{ exact, inexact string }

func (h historyCheck) checksums(ctx context.Context, inexact []app.KeyRange, states ...state) ([]stateSum, error) {
	var sums []stateSum
	for _, s := range states {
		outside, inside := dumpfile.NewChecksum(), dumpfile.NewChecksum()
		err := h.visitState(ctx, s, func(p *dumpfile.Pair) error {
			if slices.ContainsFunc(inexact, func(r app.KeyRange) bool { return r.Contains(p.Key) }) {
				inside.Add(p)
			} else {
				outside.Add(p)
			}
			return nil
		})
		if err != nil {
			return nil, err
		}
		sums = append(sums, stateSum{outside.Text(), inside.Text()})
	}
	return sums, nil
}

// visitState passes the selected pairs of a state to visit. Unlike an export, it does not round the timestamp down.
func (h historyCheck) visitState(ctx context.Context, s state, visit func(*dumpfile.Pair) error) error {
	m := newMoment(s.chain[0], s.at, h.selected, h.tempDir)
	defer m.changes.Close()
	segments := slices.DeleteFunc(slices.Clone(s.chain[1:]), func(e entry) bool { return e.after >= s.at })
	h.expect(segments)
	for _, e := range segments {
		if err := h.read(ctx, e, m.addChanges); err != nil {
			return err
		}
	}
	return h.pairs(ctx, m, visit)
}
