package mvcc

import "slices"

// OnCrash makes the engine call f with the reason whenever a command would make TiKV panic. The command goes on as well
// as it can. A clone of the engine does not call f.
func (e *Engine) OnCrash(f func(reason string)) { e.batch.crash = f }

// assert reports the reason to the function of [Engine.OnCrash], if there is one, unless the condition holds.
func (b *batch) assert(holds bool, reason string) {
	if !holds && b.crash != nil {
		b.crash(reason)
	}
}

// smallBatch is the number of changes up to which comparing all pairs is faster than a map.
const smallBatch = 32

// repeatsKey reports whether the batch has two write records of one key, or stores a key's lock after another change of
// that lock. The resolved-ts component of TiKV 8.5 asserts that neither happens
// (components/resolved_ts/src/cmd.rs: group_row_changes).
func (b *batch) repeatsKey() bool {
	if len(b.changes) <= smallBatch {
		for i := 1; i < len(b.changes); i++ {
			var earlier keyChanges
			for j := range i {
				if b.changes[j].entry == b.changes[i].entry {
					earlier.add(&b.changes[j])
				}
			}
			if !earlier.add(&b.changes[i]) {
				return true
			}
		}
		return false
	}
	earlier := make(map[*entry[columns]]keyChanges, len(b.changes))
	return slices.ContainsFunc(b.changes, func(c change) bool {
		k := earlier[c.entry]
		ok := k.add(&c)
		earlier[c.entry] = k
		return !ok
	})
}

// keyChanges counts a batch's changes of one key.
type keyChanges struct{ writes, locks int }

// add counts a change, and reports whether TiKV accepts it after the earlier ones.
func (k *keyChanges) add(c *change) bool {
	switch c.kind {
	case putWrite:
		k.writes++
		return k.writes == 1
	case putLock, putShared, closeShared:
		k.locks++
		return k.locks == 1
	case deleteLock:
		// Removing a holder of a shared lock stores the remaining holders (mvcc/txn.rs: put_shared_locks).
		k.locks++
		return k.locks == 1 || k.locks >= len(c.entry.value.lock.Shared())
	case deleteWrite:
	}
	return true
}
