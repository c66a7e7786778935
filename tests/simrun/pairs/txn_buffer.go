package pairs

import (
	"errors"
	"iter"
	"maps"
	"slices"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/tests/simrun/verdict"
)

// savepoint is a savepoint, with the model's state at it.
type savepoint struct {
	app.Savepoint
	undoable
	serial int
}

func (c *caller) savepoint(*step) error {
	t := c.txn
	s := savepoint{t.Savepoint(), t.undoable.clone(), t.serial}
	since, err := collect(s.Writes())
	if err == nil {
		c.expect("the number of writes since a new savepoint", len(since), 0)
		t.savepoints = append(t.savepoints, s)
	}
	return err
}

// someSavepoint returns the index of a valid savepoint. If there is none, it takes one and writes a key.
func (c *caller) someSavepoint(s *step) (int, error) {
	if n := len(c.txn.savepoints); n > 0 {
		return s.arg % n, nil
	}
	if err := c.savepoint(s); err != nil {
		return 0, err
	}
	return 0, c.put(s)
}

func (c *caller) rollbackToSavepoint(s *step) error {
	i, err := c.someSavepoint(s)
	if err != nil {
		return err
	}
	t := c.txn
	t.writes = maps.Clone(t.savepoints[i].writes)
	if c.scopes.txn.has("Assertions") {
		t.asserted = maps.Clone(t.savepoints[i].asserted)
	}
	t.savepoints = t.savepoints[:i+1]
	return t.savepoints[i].Rollback()
}

func (c *caller) releaseSavepoint(s *step) error {
	i, err := c.someSavepoint(s)
	if err != nil {
		return err
	}
	released := c.txn.savepoints[i]
	c.txn.savepoints = c.txn.savepoints[:i]
	return released.Release()
}

func (c *caller) listSinceSavepoint(s *step) error {
	i, err := c.someSavepoint(s)
	if err != nil {
		return err
	}
	point, since := c.txn.savepoints[i], maps.Clone(c.txn.writes)
	maps.DeleteFunc(since, func(_ string, w write) bool { return w.serial <= point.serial })
	return c.checkListing(s, point.Writes(), since)
}

func (c *caller) listBeforeSavepoint(s *step) error {
	i, err := c.someSavepoint(s)
	if err != nil {
		return err
	}
	point := c.txn.savepoints[i]
	return c.checkListing(s, point.Before(c.scanOptions(s)...), point.writes)
}

func (c *caller) listWrites(s *step) error {
	return c.checkListing(s, c.txn.Writes(c.scanOptions(s)...), c.txn.writes)
}

// checkListing compares a listing of the write buffer with the writes that the step's options select.
func (c *caller) checkListing(s *step, listing iter.Seq2[app.Write, error], writes map[string]write) error {
	entries, err := collect(listing)
	if err != nil {
		return err
	}
	keys := s.scanned(slices.Sorted(maps.Keys(writes)))
	if s.has("Limit") {
		keys = keys[:min(len(keys), s.limit())]
	}
	var got, want []any
	for _, e := range entries {
		got = append(got, string(e.Key), !e.Deleted, string(e.Value), e.Marks)
	}
	for _, k := range keys {
		w := writes[k]
		if s.has("KeysOnly") {
			w.data = ""
		}
		want = append(want, k, w.found, w.data, w.marks)
	}
	c.expect("the listing", got, want)
	return nil
}

// mark writes a key, and sets one of the application's marks on it. For an unwritten key it usually calls keepEntry
// instead.
func (c *caller) mark(s *step) error {
	t, k := c.txn, s.key()
	if _, written := t.writes[k]; !written && s.arg%4 != 0 && !t.pipelined {
		return c.keepEntry(s)
	}
	if err := c.putKey(k); err != nil {
		return err
	}
	return t.setMarks(k, app.Marks(1<<(s.arg%8)))
}

func (t *txn) setMarks(k string, marks app.Marks) error {
	err := t.Mark([]byte(k), marks, 0)
	if w := t.writes[k]; err == nil {
		w.marks |= marks
		t.writes[k] = w
	}
	return err
}

// keepEntry reads a key, and leaves the result in the write buffer as an entry that the commit omits.
func (c *caller) keepEntry(s *step) error {
	t, k := c.txn, s.key()
	err := c.get(s)
	stored := t.seen[k]
	switch {
	case err != nil:
		return err
	case stored.found && stored.data == "":
		return errSkipped // this client may be unable to write an empty value
	case stored.found:
		if err = t.wrote(t.Put([]byte(k), []byte(stored.data)), k, stored); err == nil {
			err = t.setMarks(k, app.Unchanged)
		}
	default:
		if err = c.putKey(k); err == nil {
			err = errors.Join(t.setMarks(k, app.Fresh), c.delete(s))
		}
	}
	if w := t.writes[k]; err == nil {
		w.entry, t.marked[k] = &stored, true
		t.writes[k] = w
	}
	return err
}

// inspectTxn makes the calls that report a transaction's state. A pipelined transaction knows only some of its writes.
func (c *caller) inspectTxn(s *step) error {
	t, size := c.txn, 0
	for k, w := range t.writes {
		size += len(k) + len(w.data)
	}
	c.expect("the state", []any{t.StartTS(), t.Finished(), t.IsPessimistic()}, []any{t.start, false, t.pessimistic})
	if !t.pipelined {
		c.expect("the size", []int{t.Len(), t.Size()}, []int{len(t.writes), size})
	}
	entry, err := t.Written([]byte(s.key()))
	w, written := t.writes[s.key()]
	if t.ReadOnly() && (len(t.locked) > 0 || w.found && w.marks == 0) {
		c.failf(verdict.Documented, "a transaction with writes or locks is ReadOnly")
	}
	if errors.Is(err, app.ErrNotFound) && (!written || t.pipelined) {
		return nil
	} else if err == nil {
		c.expect("the entry", []any{true, !entry.Deleted, string(entry.Value)}, []any{written, w.found, w.data})
	}
	return err
}
