package txn

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/core/buffer"
	"github.com/tikvx/tikvx/core/serial"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/support/smtest"
)

// validatingScript leads a commit into the validation of a key and a range.
func validatingScript(t *testing.T) commitScript {
	reads := new(serial.ReadSet)
	reads.Key([]byte("r"), 0, serial.Existence(false))
	reads.End(reads.Scan(ports.KeyRange{}, false, false, buffer.View{}))
	lines := []string{"start", "prewritten #1", "present #3 T1010"}
	return commitScript{view: view(t, "put a 1"), reads: reads, lines: lines}
}

func TestKeyIsValidatedUnlessItsLockCoversTheRead(t *testing.T) {
	var same, other buffer.Buffer
	a := []byte("a")
	same.Put(a, []byte("read"))
	other.Put(a, []byte("other"))
	read, later := params(buffer.View{}).StartTS+5, params(buffer.View{}).StartTS+9
	locked := func(at ports.Timestamp, seen buffer.View) Locks {
		return Locks{Keys: [][]byte{a}, Primary: a, ForUpdateTS: at, LockedAt: []ports.Timestamp{at}, Seen: seen}
	}
	shared := locked(read, same.View())
	shared.Shared = map[string]struct{}{"a": {}}
	for name, c := range map[string]struct {
		write     string
		locks     Locks
		validated bool
	}{
		"only read":                 {"put b 1", Locks{}, true},
		"written":                   {"put a 1", Locks{}, false},
		"locked optimistically":     {"put b 1", Locks{Keys: [][]byte{a}}, false},
		"locked at the read":        {"put a 1", locked(read, buffer.View{}), false},
		"locked later":              {"put a 1", locked(later, buffer.View{}), true},
		"locked later, same value":  {"put a 1", locked(later, same.View()), false},
		"locked later, other value": {"put a 1", locked(later, other.View()), true},
		"shared":                    {"put b 1", shared, true},
	} {
		p := params(view(t, c.write))
		p.Locks, p.Fast, p.Reads = c.locks, true, new(serial.ReadSet)
		p.Reads.Key(a, read, serial.Value([]byte("read")))
		var m Commit
		m.Init(p)
		require.Equal(t, c.validated, m.validation != nil, name)
		require.Equal(t, c.validated, m.common.noPush && !m.fast, name)
		require.Zero(t, m.ValidatedAt())
		if name == "only read" {
			smtest.Contract(t, &m)
		}
	}
}

func TestConflictKeyBecomesThePrimaryUnlessThatIsFixed(t *testing.T) {
	a, b := []byte("a"), []byte("b")
	for name, c := range map[string]struct {
		conflict, readFrom, primary string
		locks                       Locks
		first                       bool
	}{
		"written":                    {"b", "a", "b", Locks{}, true},
		"no conflict":                {"", "a", "a", Locks{}, false},
		"no conflict, a key outside": {"", "b", "a", Locks{}, true},
		"not written, a key outside": {"r", "b", "a", Locks{}, true},
		"nothing is written inside":  {"", "c", "a", Locks{}, false},
		"a key outside, another ID":  {"", "b", "b", Locks{Keys: [][]byte{b}, Primary: b}, false},
		"not written":                {"r", "a", "a", Locks{}, false},
		"no other key is read":       {"b", "b", "a", Locks{}, false},
		"named by the ID":            {"b", "a", "b", Locks{Keys: [][]byte{b}, Primary: b}, true},
		"another ID":                 {"b", "a", "a", Locks{Keys: [][]byte{a}, Primary: a}, false},
		"pessimistic":                {"b", "a", "a", Locks{ForUpdateTS: 1}, false},
	} {
		p := params(view(t, "put a 1", "put b 1"))
		p.Locks, p.ConflictKey, p.Reads = c.locks, []byte(c.conflict), new(serial.ReadSet)
		p.Reads.End(p.Reads.Scan(ports.KeyRange{Start: []byte(c.readFrom)}, false, false, buffer.View{}))
		var m Commit
		m.Init(p)
		require.Equal(t, c.primary, string(m.Primary()), name)
		require.Equal(t, m.Primary(), m.writes.keys[m.writes.primary], name)
		require.Equal(t, m.Primary(), m.Locked()[m.writes.primaryInLocked], name)
		require.Equal(t, c.first, m.writes.primaryContended, name)
	}
}

func TestFirstKeyOutsideTheScannedRangesIsLockedFirst(t *testing.T) {
	for primary, ranges := range map[string][]string{
		"a": {"bc"}, "b": {"ce", "ab"}, "c": {"de", "bc", "ab"}, "d": {"bc", "ad"},
	} {
		p := params(view(t, "put a 1", "put b 1", "put c 1", "put d 1"))
		p.Reads = new(serial.ReadSet)
		for _, r := range ranges {
			p.Reads.End(p.Reads.Scan(ports.KeyRange{Start: []byte(r[:1]), End: []byte(r[1:])}, false, false, buffer.View{}))
		}
		var m Commit
		m.Init(p)
		require.Equal(t, primary, string(m.Primary()), ranges)
		require.True(t, m.writes.primaryContended, ranges)
	}
}
