package buffer

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tikvx/tikvx/ports"
)

// markedEntry models an entry. last is its newest value, and step is the step that wrote or marked it.
type markedEntry struct {
	last              string
	deleted, inserted bool
	marks             Marks
	step              int
}

// markedState models a buffer, or a savepoint that was taken at step.
type markedState struct {
	entries   map[string]markedEntry
	savepoint Savepoint
	step      int
	gone      bool
}

// since formats the entries that were written after a step.
func (m *markedState) since(step int) (list []string) {
	for _, k := range slices.Sorted(maps.Keys(m.entries)) {
		if e := m.entries[k]; e.step > step {
			if e.deleted {
				e.last = ""
			}
			list = append(list, formatEntry(Entry{[]byte(k), []byte(e.last), e.marks}))
		}
	}
	return list
}

func formatEntry(e Entry) string { return fmt.Sprintf("%s=%s/%x", e.Key, e.Value, e.Marks) }

// markedBuffer is a buffer together with the model that it must match.
type markedBuffer struct {
	*Buffer
	now        markedState
	savepoints []markedState
}

func (p *markedBuffer) write(t *rapid.T) {
	first, op := rapid.IntRange(0, 60).Draw(t, "key"), rapid.IntRange(0, 3).Draw(t, "op")
	marks := rapid.SampledFrom([]Marks{Unchanged, Fresh, CheckLate, 0xff}).Draw(t, "marks")
	for i := range rapid.SampledFrom([]int{1, 1, 3, 40}).Draw(t, "keys") {
		p.now.step++
		k, value := fmt.Sprint(first+i), fmt.Sprint("v", p.now.step)
		old, found := p.now.entries[k]
		e := markedEntry{last: value, inserted: old.inserted, marks: old.marks &^ (Unchanged | CheckLate)}
		var r Refusal
		switch op {
		case 0:
			r = p.Put([]byte(k), []byte(value))
		case 1:
			r, e.inserted = p.Insert([]byte(k), []byte(value)), e.inserted || !found
		case 2:
			if r, e.deleted, e.last = p.Delete([]byte(k)), true, ""; e.inserted {
				e.last = old.last
			}
		case 3:
			r, e = p.Mark([]byte(k), marks&^old.marks, marks&old.marks), old
			e.marks ^= marks
			require.Equal(t, found && !(e.inserted && marks == Unchanged), r == Accepted)
		}
		if e.step = p.now.step; r == Accepted {
			p.now.entries[k] = e
		}
	}
}

func (p *markedBuffer) useSavepoint(t *rapid.T) {
	if len(p.savepoints) == 0 {
		t.Skip()
	}
	i := rapid.IntRange(0, len(p.savepoints)-1).Draw(t, "savepoint")
	s := p.savepoints[i]
	changes, r := p.Since(s.savepoint)
	if require.Equal(t, s.gone, r == SavepointGone); s.gone {
		require.Equal(t, SavepointGone, p.Release(s.savepoint))
		return
	}
	var since, before []string
	for e := range changes.All {
		since = append(since, formatEntry(e))
	}
	view, _ := p.ViewAt(s.savepoint)
	for c := view.Ascend(ports.KeyRange{}); c.Valid(); c.Next() {
		before = append(before, formatEntry(c.Entry()))
	}
	require.Equal(t, p.now.since(s.step), since)
	require.Equal(t, s.since(0), before)
	switch rapid.IntRange(0, 3).Draw(t, "use") {
	case 0:
		require.Equal(t, Accepted, p.RollbackTo(s.savepoint))
		p.now.entries, i = maps.Clone(s.entries), i+1
	case 1:
		require.Equal(t, Accepted, p.Release(s.savepoint))
	default:
		return
	}
	for ; i < len(p.savepoints); i++ {
		p.savepoints[i].gone = true
	}
}

// Marks, the last values of inserted keys and the changes since a savepoint survive rollbacks and compactions.
func TestMarksAndChangesMatchModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		p := &markedBuffer{Buffer: new(Buffer), now: markedState{entries: map[string]markedEntry{}}}
		p.ensureData()
		p.slack = rapid.SampledFrom([]int{0, 1, 500}).Draw(t, "slack")
		t.Repeat(map[string]func(*rapid.T){
			"write": p.write, "use": p.useSavepoint,
			"savepoint": func(*rapid.T) {
				p.savepoints = append(p.savepoints, markedState{maps.Clone(p.now.entries), p.Savepoint(), p.now.step, false})
			},
		})
		size, commits := 0, false
		for k, e := range p.now.entries {
			omitted := e.marks&Unchanged != 0 || e.marks&Fresh != 0 && e.deleted && !e.inserted
			require.Equal(t, !omitted, p.Commits([]byte(k)))
			require.Equal(t, e.last, string(p.LastValue([]byte(k))))
			got, _ := p.Entry([]byte(k))
			require.Equal(t, e.marks, got.Marks)
			size, commits = size+len(k)+len(got.Value), commits || !omitted
		}
		require.Equal(t, size, p.Size())
		require.Equal(t, !commits, p.CommitsNothing())
	})
}

func TestChangesSkipUnchangedNodes(t *testing.T) {
	var b Buffer
	for i := range 5000 {
		b.Put(fmt.Appendf(nil, "%04d", i), []byte("old"))
	}
	s := b.Savepoint()
	b.Put([]byte("2500"), []byte("new"))
	changes, _ := b.Since(s)
	changes.since = stamp{} // every entry of a visited leaf now counts as changed
	require.LessOrEqual(t, len(slices.Collect(changes.All)), nodeCap)
}

func TestReleasedSavepointsTakeNoMemory(t *testing.T) {
	var b Buffer
	outer := b.Savepoint()
	for range 100 {
		require.Equal(t, Accepted, b.Release(b.Savepoint()))
	}
	require.Len(t, b.invalidated, 1)
	require.Equal(t, Accepted, b.RollbackTo(outer))
}

func TestValuesOfDeletedInsertsStayWithinTheSizeLimit(t *testing.T) {
	var b Buffer
	b.Reset(&Limits{Total: 250})
	value := []byte(strings.Repeat("v", 100))
	for _, k := range []string{"a", "b", "c"} {
		require.Equal(t, Accepted, b.Insert([]byte(k), value))
		require.Equal(t, Accepted, b.Delete([]byte(k)))
	}
	require.Equal(t, 3, b.Size())
	require.Equal(t, value, b.LastValue([]byte("b")))
	require.Nil(t, b.LastValue([]byte("c")))
}
