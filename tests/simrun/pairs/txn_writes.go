package pairs

import (
	"errors"
	"slices"

	"github.com/tikvx/tikvx/app"
)

// wrote records a write in the model, unless it has failed with err. It turns the ErrUnsupported for a key with a
// shared lock into errSkipped.
func (t *txn) wrote(err error, k string, v value) error {
	t.touched[k] = true
	if t.shared[k] && errors.Is(err, app.ErrUnsupported) {
		return errSkipped
	} else if err != nil {
		return err
	}
	t.serial++
	w := t.writes[k]
	w.value, w.serial, w.basis = v, t.serial, w.entry
	w.marks &^= app.Unchanged | app.CheckLate
	if basis, seen := t.seen[k]; seen && w.entry == nil {
		w.basis = &basis
	}
	t.writes[k] = w
	return nil
}

func (c *caller) putKey(k string) error {
	v := value{true, c.newValue()}
	return c.txn.wrote(c.txn.Put([]byte(k), []byte(v.data)), k, v)
}

func (c *caller) put(s *step) error { return c.putKey(s.key()) }

func (c *caller) delete(s *step) error {
	return c.txn.wrote(c.txn.Delete([]byte(s.key())), s.key(), value{})
}

// likelyKey returns one of sharedKeys that the transaction has not touched and whose existence equals exists, or false
// if there is none. One step in eight ignores the existence.
func (c *caller) likelyKey(s *step, exists bool) (string, bool) {
	for _, k := range slices.Concat(s.keys, sharedKeys) {
		if !c.txn.touched[k] && (c.newest(k).found == exists || s.arg%8 == 0) {
			return k, true
		}
	}
	return "", false
}

func (c *caller) insert(s *step) error {
	t, v := c.txn, value{true, c.newValue()}
	k, ok := s.key(), true
	if _, locked := t.locked[k]; !locked || t.writes[k].serial > 0 || t.claimed[claim{k, true}] || c.newest(k).found {
		if k, ok = c.likelyKey(s, false); !ok {
			return errSkipped
		}
	}
	t.inserts[k] = true
	if err := t.wrote(t.Insert([]byte(k), []byte(v.data)), k, v); err != nil {
		return err
	}
	w := t.writes[k]
	w.inserted = true
	t.writes[k] = w
	if s.arg%3 == 0 && !t.pipelined {
		return t.setMarks(k, app.CheckLate)
	}
	return nil
}

func (c *caller) assertExists(s *step) error { return c.assert(s, true, c.txn.AssertExists) }

func (c *caller) assertAbsent(s *step) error { return c.assert(s, false, c.txn.AssertAbsent) }

func (c *caller) assert(s *step, exists bool, assert func([]byte) error) error {
	t := c.txn
	k, ok := c.likelyKey(s, exists)
	if !ok {
		return errSkipped
	}
	if t.pipelined || s.arg%2 == 0 { // a pipelined transaction asserts only the key that it has just written
		if err := c.putKey(k); err != nil {
			return err
		}
	}
	t.touched[k], t.claimed[claim{k, exists}] = true, true
	err := assert([]byte(k))
	if err == nil {
		t.asserted[k] = exists
	}
	return err
}

// deleteRange reads the keys of a range, so that the model knows them, and deletes the range.
func (c *caller) deleteRange(s *step) error {
	t := c.txn
	r, keys := s.span()
	if c.cannotUpgrade(keys) {
		return errSkipped
	}
	pairs, err := t.BatchGet(c.ctx, byteKeys(keys))
	if err != nil {
		return err
	}
	c.saw(c.readsOfBatch(keys, pairs))
	for _, k := range keys {
		t.touched[k] = true
	}
	err = t.DeleteRange(c.ctx, r)
	for _, kv := range pairs {
		err = t.wrote(err, string(kv.Key), value{})
	}
	return err
}

func (c *caller) flush(*step) error { return c.txn.Flush(c.ctx) }
