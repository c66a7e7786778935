// Package tableguard finds stored tables, and keeps the writes that bypass package app/table from separating a table's
// indexes from its records. Loads, flashbacks, deletions of ranges and the command's plain writes all follow one rule:
//
// A write takes a table with indexes whole, or leaves it alone.
//
// [Write.Damages] applies that rule. The tables are those of the cluster, and those that a restore brings back.
package tableguard

import (
	"bytes"
	"context"
	"slices"
	"time"

	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/ports"
)

// Kind says what a [Write] does to its range.
type Kind uint8

const (
	// OneKey puts or deletes the range's only key.
	OneKey Kind = iota
	// Remove deletes all keys of the range.
	Remove
	// Restore makes the range equal to a dump, or to an earlier state.
	Restore
	// Import is a Restore from a file that states no range. Its range ends at the file's first and last key.
	Import
	// Merge writes the pairs of a dump, and keeps keys that the dump lacks.
	Merge
)

// String returns the kind's name.
func (k Kind) String() string {
	return [...]string{OneKey: "one key", Remove: "remove", Restore: "restore", Import: "import", Merge: "merge"}[k]
}

// Write is a write of transactional keys that does not go through package table.
type Write struct {
	Kind  Kind
	Range ports.KeyRange
	// Value is the value of a put, or of a pair that a restore brings back. It helps to find the table of an index entry.
	Value []byte
}

// Damages reports whether the write can leave an index of the table different from its records.
func (w *Write) Damages(t *Table) bool {
	if len(t.Catalog.Indexes) == 0 {
		return false
	}
	taken := 0
	for _, space := range t.Spaces {
		switch {
		case w.takes(space):
			taken++
		case w.Range.Overlaps(space):
			return !w.unlists(t)
		}
	}
	if w.Kind == OneKey {
		return t.Parent != nil && w.Range.Contains(t.Parent)
	}
	return taken > 0 && taken < len(t.Spaces) && !w.unlists(t)
}

// takes reports whether the write leaves nothing of what a space has held.
func (w *Write) takes(space ports.KeyRange) bool {
	switch w.Kind {
	case Remove, Restore:
		return covers(w.Range, space)
	case Import:
		return w.Range.Overlaps(space)
	case OneKey, Merge:
	}
	return false
}

// unlists reports whether the write deletes all records with their catalog. The table's next write then finds that the
// remaining entries need a build.
func (w *Write) unlists(t *Table) bool { return w.Kind == Remove && w.takes(t.Spaces[0]) }

func covers(r, part ports.KeyRange) bool {
	return r.Contains(part.Start) && (len(r.End) == 0 || bytes.Compare(part.End, r.End) <= 0)
}

// CanDamage reports whether the write has some of the keys that tables can have, but not all. w may be nil.
func (w *Write) CanDamage() bool {
	return w != nil && w.Range.Overlaps(AllSpaces()) && !covers(w.Range, AllSpaces())
}

// neighbours returns the ranges whose first and last pair can reveal a table of the write. The catalog of an index
// without a description can be found only through an entry.
func (w *Write) neighbours() (first, last ports.KeyRange) {
	first, last = w.Range, w.Range
	if spaces := SpacesOf(w.Range.Start); w.Kind == OneKey && len(spaces) > 0 {
		around := SpaceRange(spaces[0])
		first.End, last.Start = around.End, around.Start
	}
	return key.Intersection(first, AllSpaces()), key.Intersection(last, AllSpaces())
}

// Refusal is the error for a write that would damage a table. Its text has no keys.
type Refusal struct {
	Write *Write
	Table *Table
}

// Fault returns the beginning of a sentence that ends with the table.
func (r *Refusal) Fault() string {
	switch r.Write.Kind {
	case OneKey:
		return "a key belongs to"
	case Merge:
		return "the load would mix old and new keys of"
	case Remove, Restore, Import:
	}
	return "the range has only a part of"
}

// Error implements error.
func (r *Refusal) Error() string {
	advice := "select the whole table, or drop an index first"
	if r.Write.Kind == OneKey || r.Write.Kind == Merge {
		advice = "replace the whole table"
	}
	return r.Fault() + " a table, whose indexes would then differ from its records; " + advice +
		", or write records with package table; IgnoreTables omits this check"
}

const (
	// Batch is the number of writes whose tables should be looked up together.
	Batch = 2048
	// NeighbourSamples is the number of single keys in a batch whose neighbours are read.
	NeighbourSamples = 4
	// neighbourTimeout limits the reads of the neighbours.
	neighbourTimeout = 2 * time.Second
)

// Check returns a [*Refusal] for each table of a snapshot that one of the writes would damage, in the order of the
// writes. A write can be nil. Check does not call open unless a write [Write.CanDamage].
func Check(ctx context.Context, open func() (Reader, error), writes ...*Write) (refusals []*Refusal, _ error) {
	writes = slices.DeleteFunc(slices.Clone(writes), func(w *Write) bool { return !w.CanDamage() })
	if len(writes) == 0 {
		return nil, nil
	}
	r, err := open()
	if err != nil {
		return nil, err
	}
	tables, err := findNear(ctx, r, writes)
	for _, w := range writes {
		tables = slices.DeleteFunc(tables, func(t *Table) bool {
			isDamaged := w.Damages(t)
			if isDamaged {
				refusals = append(refusals, &Refusal{Write: w, Table: t})
			}
			return isDamaged
		})
	}
	return refusals, err
}

// findNear returns the tables near the writes. The spaces that contain their bounds must respond. The neighbouring keys
// count only if they do, because they can lie in regions that the writes do not need, or behind many deleted keys.
func findNear(ctx context.Context, r Reader, writes []*Write) ([]*Table, error) {
	var keys [][]byte
	for _, w := range writes {
		keys = append(keys, w.Range.Start, w.Value)
		if w.Kind != OneKey {
			keys = append(keys, w.Range.End)
		}
	}
	f := NewFinder(r.get)
	if err := f.Search(ctx, keys...); err != nil {
		return nil, err
	}
	limit := neighbourTimeout
	if deadline, isLimited := ctx.Deadline(); isLimited {
		limit = min(limit, time.Until(deadline)/4)
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for i, w := range writes {
		if w.Kind != OneKey || i%(len(writes)/NeighbourSamples+1) == 0 {
			first, last := w.neighbours()
			_ = f.Search(ctx, r.ends(ctx, first, last)...) // the neighbours are optional
		}
	}
	return f.Tables, nil
}
