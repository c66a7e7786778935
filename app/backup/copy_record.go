package backup

import (
	"bytes"
	"context"
	"maps"
	"path"
	"slices"

	"github.com/tikvx/tikvx/ports"
)

// This file keeps the copy's part of the record of defects, and uploads the record. It ignores the errors of amend,
// which the run's next survey reports: a full disk must not stop the uploads.

// recordsIn returns the objects of a subfolder's record by their revisions, and the newest revision or 0.
func recordsIn(list []Object, subfolder string) (objects map[ports.Timestamp]Object, newest ports.Timestamp) {
	objects = map[ports.Timestamp]Object{}
	for _, o := range list {
		name := path.Base(o.Name)
		if revision := parseRecordName(name); revision != 0 && o.Name == path.Join(subfolder, name) {
			objects[revision] = o
			newest = max(newest, revision)
		}
	}
	return objects, newest
}

// reviewRecord compares the record with a new listing of the store. It ends the findings whose periods both places have
// pruned, recalls the short objects, and makes a new revision if the store has spoiled the current one.
func (c *copier) reviewRecord(list []Object, local catalog) {
	isFirst := c.records == nil
	var newest ports.Timestamp
	c.records, newest = recordsIn(list, c.subfolder.name)
	copied := c.objects.catalog()
	_ = c.r.amend(func(v *inventory) {
		if isFirst && newest > v.resumedRevision { // the folder has lost that revision, so a new record follows it
			v.record.revision = max(v.record.revision, newest)
			v.record.first = 0
			v.isChanged = true
		}
		v.drop(func(x finding) bool {
			return x.Place == inBoth && !local.hasFileBy(x.Through) && !copied.hasFileBy(x.Through) ||
				x.Place == inCopy && len(c.objects) == 0
		})
		for _, x := range v.record.all(foundDamage, inCopy) {
			if o := c.objects[x.file()]; o != nil && o[0].Size <= x.Size { // a longer object is judged anew
				c.sizes[x.file()] = max(c.sizes[x.file()], x.Size+1)
			}
		}
		o, isListed := c.records[v.record.revision]
		isShort := o.Size != unknownSize && o.Size < int64(len(c.r.encode(v.record.members()...)))
		v.isChanged = v.isChanged || isListed && (isShort || o.Archived)
	})
}

// recordGap records that the copy ends at reached, and resumes at a base. It is called before that base is uploaded, so
// that a crash cannot lose the gap. position is that of the folder.
func (c *copier) recordGap(reached ports.Timestamp, base entry, position ports.Timestamp) {
	_ = c.r.amend(func(v *inventory) {
		v.add(finding{Kind: foundGap, Place: inCopy, After: reached, Through: base.through - 1, Found: position})
	})
}

// recordedGaps returns the copy's recorded gaps by the timestamps that end them. It first removes those that were found
// before the horizon, and those that late uploads have closed.
func (c *copier) recordedGaps(intervals []Interval, horizon ports.Timestamp) map[ports.Timestamp]Span {
	gaps := map[ports.Timestamp]Span{}
	_ = c.r.amend(func(v *inventory) {
		v.drop(func(x finding) bool {
			closes := func(i Interval) bool { return i.From <= x.Through && x.Through <= i.Through }
			return x.is(foundGap, inCopy) && (x.Found <= horizon || slices.ContainsFunc(intervals, closes))
		})
		for _, x := range v.record.all(foundGap, inCopy) {
			if end := x.Through + 1; c.isSound(baseAt(end)) {
				gaps[end] = Span{x.After, end}
			}
		}
	})
	return gaps
}

// worstOf returns at most maxDamaged of the short files. If they are more, it first omits the segments that other
// damage has cut off from their bases, since readers reject their periods anyway.
func (s objectSet) worstOf(short []entry) []entry {
	if len(short) <= maxDamaged {
		return short
	}
	links := s.catalog().without(short...).links()
	short = slices.DeleteFunc(short, func(e entry) bool { return e.kind == segmentKind && links[e.after].base == 0 })
	return short[max(len(short)-maxDamaged, 0):]
}

// uploadRecord records the short objects, and uploads the record unless the copy has it.
func (c *copier) uploadRecord(ctx context.Context) error {
	short := newCatalog(c.shortObjects()).inOrder()
	short = slices.DeleteFunc(short, func(e entry) bool { return c.objects[e] == nil })
	short = c.objects.worstOf(short)
	_ = c.r.amend(func(v *inventory) {
		v.drop(func(x finding) bool { return x.is(foundDamage, inCopy) && !slices.Contains(short, x.file()) })
		for _, e := range short {
			v.add(finding{Kind: foundDamage, Place: inCopy, After: e.after, Through: e.through, Size: c.objects[e][0].Size})
		}
	})
	current := c.r.currentRecord()
	if _, isCopied := c.records[current.revision]; isCopied || current.revision == 0 {
		return nil
	}
	defer c.failures.Pending(ctx, copyFailing, c.lastErr)()
	o := Object{Name: c.subfolder.name + "/" + recordName(current.revision)}
	text := c.r.encode(current.members()...)
	if err := c.put(ctx, &o, bytes.NewReader(text), int64(len(text))); err != nil {
		return err
	}
	c.records[current.revision] = o
	return nil
}

// supersededRecords returns the objects of the revisions up to a timestamp, except for the newest revision.
func (c *copier) supersededRecords(through ports.Timestamp) (objects []Object) {
	for i, revision := range slices.Sorted(maps.Keys(c.records)) {
		if revision <= through && i < len(c.records)-1 {
			objects = append(objects, c.records[revision])
		}
	}
	return objects
}

// retryRepaired lets the copier upload the skipped files that verify again.
func (c *copier) retryRepaired() {
	current := c.r.currentRecord()
	maps.DeleteFunc(c.damaged, func(e entry, _ bool) bool {
		if e.kind == noteKind {
			e = baseAt(e.through)
		}
		_, isDamaged := current.damageOf(e, inFolder)
		return !isDamaged
	})
}
