package pessimistic

import (
	"bytes"

	"github.com/tikvx/tikvx/core/buffer"
	"github.com/tikvx/tikvx/ports"
)

// entryRead is the read that an omitted entry implies (rule 11). An omitted entry is a write buffer entry that the
// commit does not write, because it is marked as equal to the stored version. The application reads the entry instead
// of the store at every read timestamp, so neither Advance nor [LockOptions].At discards this read.
type entryRead struct {
	// ts is a timestamp at or before which the application has read the key.
	ts ports.Timestamp
	// exists and value describe the version that the entry claims to equal.
	exists bool
	value  []byte `fp:"shared"`
}

// EntryReads holds the reads that a transaction's omitted entries imply. The zero value is empty.
type EntryReads struct {
	// byKey maps each of keys to its read. A read is valid while [buffer.Buffer.WasOmitted] is true for its key. keys
	// lists the keys in the order in which they were first marked.
	byKey map[string]entryRead `fp:"-"`
	keys  [][]byte             `fp:"shared"`
}

// Mark changes the marks of a written key, as [buffer.Buffer.Mark] does, and records the read at ts that Unchanged and
// Fresh imply. writes is the write buffer.
func (r *EntryReads) Mark(
	key []byte, set, unset buffer.Marks, ts ports.Timestamp, writes *buffer.Buffer,
) buffer.Refusal {
	recorded := writes.WasOmitted(key) // the entry may derive from the earlier one, so the earlier read stays
	refusal := writes.Mark(key, set, unset)
	if refusal == buffer.Accepted && !recorded && set&(buffer.Unchanged|buffer.Fresh) != 0 {
		read := entryRead{ts: ts}
		value, state := writes.Get(key)
		if e, _ := writes.Entry(key); e.Marks&buffer.Fresh == 0 && state == buffer.Present {
			read.exists, read.value = true, value
		}
		if _, listed := r.byKey[string(key)]; !listed {
			r.keys = append(r.keys, bytes.Clone(key))
		}
		put(&r.byKey, key, read)
	}
	return refusal
}

// Mark is [EntryReads.Mark] with the session's reads and timestamp.
func (s *Session) Mark(key []byte, set, unset buffer.Marks, writes *buffer.Buffer) buffer.Refusal {
	return s.entries.Mark(key, set, unset, s.entryReadTS(key), writes)
}

// entryReadTS returns the timestamp of the read that is implied if key's entry is marked as omitted now. The entry may
// hide any change of the key after that timestamp.
//
// Outside a statement the result is advancedTS instead of readTS: the application may have read the key from a snapshot
// of its own, and a lock may have moved readTS past that snapshot since. The exception is a key that was locked without
// its value. Its version cannot be compared with the entry, so the result is the timestamp at which the transaction
// reads that key.
func (s *Session) entryReadTS(key []byte) ports.Timestamp {
	switch k := s.locks.find(key); {
	case s.statement.running && !s.statement.hadRead:
		return s.readTS
	case s.statement.running, k != nil && k.state != unlocked && !k.known:
		return s.baseTS(key)
	}
	return s.advancedTS
}

// hidesChange reports whether another transaction has changed w's key, unnoticed by the application because it reads
// the key's omitted entry (see [entryRead]). The lock call has already locked the key, or found it absent.
//
// A change needs both a record that is newer than the entry's read, and a stored value that differs from the entry's.
// The record alone is not enough, because the application may have read the key later than the session knows. The value
// alone is not enough, because the application may have marked the entry wrongly.
func (s *Session) hidesChange(w *lockTarget) bool {
	if !w.hasEntryRead {
		return false
	}
	read, l := s.entries.byKey[string(w.key)], s.locks.find(w.key).lock
	if w.absentTS != 0 {
		l = lock{ts: w.absentTS, known: true}
	}
	return l.ts > read.ts && (!l.known || l.exists != read.exists || !bytes.Equal(l.value, read.value))
}
