package dump

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/internal/callerr"
	"github.com/tikvx/tikvx/app/internal/dumpfile"
	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/internal/tableguard"
)

// tableCheck keeps a load from damaging a table; see package tableguard. A nil *tableCheck accepts every load.
//
// A load that makes its range equal to the input is judged by that range. Any other load is judged by the keys that it
// writes: it may write to a table only if the table then equals the input's.
type tableCheck struct {
	ctx    context.Context
	loader *loader
	// byKeys is set if the load is judged by its keys. pending has those whose tables have not been looked up.
	byKeys  bool
	pending []*tableguard.Write
	// brought has the input's tables, if a later step needs them. listed has the keys of their catalogs.
	brought []*tableguard.Table
	listed  map[string]bool
	// written has the first write to each table of the cluster, and isWritten the keys of their catalogs.
	written   []*tableguard.Refusal
	isWritten map[string]bool
	// followed has the widest spaces of the key and the value of each pair that checkEntry has looked up.
	followed map[[2]string]bool
}

// maxFollowed limits the lookups of checkEntry in one load.
const maxFollowed = 16

// beginTableCheck sets l.tables, and checks the load's range against the cluster's tables.
func (l *loader) beginTableCheck(ctx context.Context) error {
	spaces := key.Intersection(l.report.Range, tableguard.AllSpaces())
	if l.raw != nil || l.opts.IgnoreTables || spaces.Empty() {
		return nil
	}
	c := &tableCheck{
		ctx: ctx, loader: l, listed: map[string]bool{}, isWritten: map[string]bool{}, followed: map[[2]string]bool{},
	}
	l.tables = c
	switch {
	case l.opts.Replace:
	case l.report.Header == nil:
		c.byKeys = true
	case l.opts.Overwrite:
		var err error
		if c.byKeys, err = l.hasKeysIn(ctx, []app.KeyRange{spaces}); err != nil {
			return err
		}
	}
	if c.byKeys {
		return nil
	}
	return c.checkCluster(c.whole())
}

// checkCluster fails if a write would damage one of the cluster's tables.
func (c *tableCheck) checkCluster(w *tableguard.Write) error {
	refusals, err := c.lookUp(w)
	if len(refusals) > 0 {
		return tableError(refusals[0])
	}
	return err
}

// needsWholeInput reports whether the check ends only after the input's last pair.
func (c *tableCheck) needsWholeInput() bool { return c != nil && c.byKeys }

// whole returns the write of the load's whole range.
func (c *tableCheck) whole() *tableguard.Write {
	l := c.loader
	if l.report.Header == nil && !l.opts.namesRange() {
		return &tableguard.Write{Kind: tableguard.Import, Range: l.report.Range}
	}
	return &tableguard.Write{Kind: tableguard.Restore, Range: l.report.Range}
}

// observe checks a pair of the input before it can be written.
func (c *tableCheck) observe(p *dumpfile.Pair) error {
	if c == nil || !tableguard.AllSpaces().Contains(p.Key) {
		return nil
	}
	t := tableguard.TableAt(p.Key, p.Value)
	switch {
	case t == nil && !c.byKeys:
		return c.checkEntry(p)
	case t == nil:
	case !c.byKeys:
		return c.checkWhole(t)
	case !c.listed[string(t.Records)]: // unsorted input is surveyed twice
		c.listed[string(t.Records)] = true
		c.brought = append(c.brought, t)
	}
	if !c.byKeys {
		return nil
	}
	w := &tableguard.Write{Range: app.SingleKey(p.Key), Value: []byte{}}
	if spaces := tableguard.SpacesOf(p.Value); len(spaces) > 0 {
		w.Value = bytes.Clone(spaces[len(spaces)-1])
	}
	if c.pending = append(c.pending, w); len(c.pending) < tableguard.Batch {
		return nil
	}
	return c.flush()
}

// checkWhole fails if the load's range has only a part of one of the input's tables.
func (c *tableCheck) checkWhole(t *tableguard.Table) error {
	if w := c.whole(); w.Damages(t) {
		return tableError(&tableguard.Refusal{Write: w, Table: t})
	}
	return nil
}

// checkEntry fails if a pair is an index entry of a table whose records lie outside the load's range. The cluster does
// not reveal that table if the index is empty, and has no description.
func (c *tableCheck) checkEntry(p *dumpfile.Pair) error {
	if len(c.followed) == maxFollowed || !tableguard.AllSpaces().Contains(p.Value) ||
		c.loader.report.Range.Contains(p.Value) {
		return nil
	}
	from, to := tableguard.SpacesOf(p.Key), tableguard.SpacesOf(p.Value)
	if len(from) == 0 || len(to) == 0 {
		return nil
	}
	spaces := [2]string{string(from[0]), string(to[0])}
	if c.followed[spaces] {
		return nil
	}
	c.followed[spaces] = true
	w := c.whole()
	w.Value = bytes.Clone(p.Value)
	return c.checkCluster(w)
}

// flush looks up the tables of the pending keys.
func (c *tableCheck) flush() error {
	refusals, err := c.lookUp(c.pending...)
	c.pending = c.pending[:0]
	for _, r := range refusals {
		if !c.isWritten[string(r.Table.Records)] {
			c.isWritten[string(r.Table.Records)] = true
			c.written = append(c.written, r)
		}
	}
	return err
}

// lookUp returns the cluster's tables that the writes would damage.
func (c *tableCheck) lookUp(writes ...*tableguard.Write) (refusals []*tableguard.Refusal, _ error) {
	open := func() (tableguard.Reader, error) {
		s, err := c.loader.db.Snapshot(c.ctx)
		return tableguard.ReaderOf(s.BatchGet, s.Scan, app.Within, app.Limit, app.Reverse), err
	}
	err := retryRead(c.ctx, func() (err error) {
		refusals, err = tableguard.Check(c.ctx, open, writes...)
		return err
	})
	if err != nil {
		return nil, cmp.Or(callerr.ContextError(c.ctx, "load"),
			fmt.Errorf("%w (while checking for tables; IgnoreTables omits that)", err))
	}
	return refusals, nil
}

// finish ends the check of a load that is judged by its keys. The input must have been verified.
func (c *tableCheck) finish() error {
	if !c.needsWholeInput() {
		return nil
	}
	if err := c.flush(); err != nil {
		return err
	}
	isDump, overwrites := c.loader.report.Header != nil, c.loader.opts.Overwrite
	for _, r := range c.written {
		if c.listed[string(r.Table.Records)] && (isDump || !overwrites) { // it becomes the input's table
			continue
		}
		if isDump {
			r.Write = c.whole()
		}
		if isDump && !r.Write.Damages(r.Table) {
			r.Write.Kind = tableguard.Merge
		}
		return tableError(r)
	}
	for _, t := range c.brought {
		if err := c.checkWhole(t); err != nil {
			return err
		}
	}
	if !overwrites { // the load fails unless the input has all keys of the range
		return nil
	}
	return c.compare()
}

// mergedTable is what a comparison has found in a table of the input.
type mergedTable struct {
	*tableguard.Table
	// isChanged is set if the load would write one of its keys, and hasMore if it has a key that the input lacks.
	isChanged, hasMore bool
}

// mergedSpace is a space of a table of the input.
type mergedSpace struct {
	app.KeyRange
	table *mergedTable
}

// compare fails if the load would change one of the input's tables, but leave keys in it that the input lacks.
func (c *tableCheck) compare() error {
	merge := &tableguard.Write{Kind: tableguard.Merge, Range: c.loader.report.Range}
	var spaces []mergedSpace
	for _, t := range c.brought {
		merged := &mergedTable{Table: t}
		for i := 0; i < len(t.Spaces) && merge.Damages(t); i++ {
			spaces = append(spaces, mergedSpace{t.Spaces[i], merged})
		}
	}
	if len(spaces) == 0 {
		return nil
	}
	slices.SortFunc(spaces, func(a, b mergedSpace) int { return bytes.Compare(a.Start, b.Start) })
	diff, err := c.loader.newDiffer(c.ctx, Comparing)
	if err != nil {
		return err
	}
	defer diff.close()
	for len(spaces) > 0 {
		p, err := diff.Next()
		if errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		for len(spaces) > 0 && bytes.Compare(spaces[0].End, p.Key) <= 0 {
			spaces = spaces[1:]
		}
		if len(spaces) == 0 || !spaces[0].Contains(p.Key) {
			continue
		}
		t := spaces[0].table
		t.hasMore = t.hasMore || p.Expires == dumpfile.Gone
		t.isChanged = t.isChanged || p.Expires != dumpfile.Gone
		if t.hasMore && t.isChanged {
			return tableError(&tableguard.Refusal{Write: merge, Table: c.stored(t.Table)})
		}
	}
	return nil
}

// stored returns the cluster's table at the place of one of the input's, which also has a description, or else t.
func (c *tableCheck) stored(t *tableguard.Table) *tableguard.Table {
	for _, r := range c.written {
		if bytes.Equal(r.Table.Records, t.Records) {
			return r.Table
		}
	}
	return t
}

func tableError(r *tableguard.Refusal) error {
	return &app.Error{
		Code: app.ErrMisuse, Op: "load", Outcome: app.NotApplied, Text: r.Error(), Key: r.Table.Key(), Err: r,
	}
}
