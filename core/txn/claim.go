package txn

import (
	"bytes"
	"slices"

	"github.com/tikvx/tikvx/core/buffer"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// keyIterator iterates in key order over the keys that a transaction has written, locked, or made an assertion about.
type keyIterator struct {
	writes, assertions buffer.Cursor
	lockedKeys         [][]byte
	// key is the current key. written, locked and assertion describe how the transaction has used it.
	key             []byte
	written, locked bool
	assertion       ports.Assertion
}

func (l *Locks) iterate(v *buffer.View) keyIterator {
	return keyIterator{
		writes: v.Ascend(ports.KeyRange{}), assertions: l.Claims.Ascend(ports.KeyRange{}), lockedKeys: l.Keys,
	}
}

// next moves to the next key and returns false when there is none.
func (t *keyIterator) next() bool {
	if t.written {
		t.writes.Next()
	}
	if t.locked {
		t.lockedKeys = t.lockedKeys[1:]
	}
	if t.assertion != ports.AssertNothing {
		t.assertions.Next()
	}
	t.key = nil
	if t.writes.Valid() {
		t.key = t.writes.Key()
	}
	if t.assertions.Valid() && (t.key == nil || bytes.Compare(t.assertions.Key(), t.key) < 0) {
		t.key = t.assertions.Key()
	}
	if len(t.lockedKeys) > 0 && (t.key == nil || bytes.Compare(t.lockedKeys[0], t.key) < 0) {
		t.key = t.lockedKeys[0]
	}
	t.written = t.writes.Valid() && bytes.Equal(t.writes.Key(), t.key)
	t.locked = len(t.lockedKeys) > 0 && bytes.Equal(t.lockedKeys[0], t.key)
	t.assertion = ports.AssertNothing
	if t.assertions.Valid() && bytes.Equal(t.assertions.Key(), t.key) {
		t.assertion = ports.AssertExist
		if t.assertions.Deleted() {
			t.assertion = ports.AssertNotExist
		}
	}
	return t.key != nil
}

// addAssertion adds the application's assertion about a key to the key's mutation. An insert needs none, since it
// checks itself that the key is absent.
func (w *writes) addAssertion(m *ports.Mutation, t *keyIterator) {
	if t.assertion != ports.AssertNothing && !(t.written && t.writes.Inserted()) {
		m.Assertion, w.assertedKeys = t.assertion, append(w.assertedKeys, m.Key)
	}
}

// classifyAssertion sets f's code to FailAssertion if the failed assertion is the application's. Other assertions stand
// for inserts, whose failure means that the key exists.
func (w *writes) classifyAssertion(f *sm.Failure) {
	if f.KeyError == nil || f.KeyError.Kind != ports.KeyAssertionFailed {
		return
	}
	if _, asserted := slices.BinarySearchFunc(w.assertedKeys, f.KeyError.Key, bytes.Compare); asserted {
		f.Code = sm.FailAssertion
	}
}
