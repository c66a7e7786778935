package serial

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tikvx/tikvx/core/buffer"
	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/support/smtest"
)

// state is the data of a cluster at one timestamp.
type state map[string]string

func (s state) pairs(rng ports.KeyRange) (pairs []ports.KV) {
	for _, k := range slices.Sorted(maps.Keys(s)) {
		if rng.Contains([]byte(k)) {
			pairs = append(pairs, ports.KV{Key: []byte(k), Value: []byte(s[k])})
		}
	}
	return pairs
}

var (
	anyKey   = rapid.SampledFrom([]string{"a", "b", "b\x00", "c", "d", "e", "f", "g"})
	anyState = rapid.MapOf(anyKey, rapid.SampledFrom([]string{"0", "1", ""}))
)

// program is a read of a transaction. It returns what the application sees, and records that in the set.
type program func(state, *ReadSet) string

func drawProgram(t *rapid.T) program {
	k, valueless := anyKey.Draw(t, "key"), rapid.Bool().Draw(t, "without values")
	if rapid.Bool().Draw(t, "scan") {
		return drawScan(t, valueless)
	}
	return func(s state, set *ReadSet) string {
		value, found := s[k]
		if valueless || !found {
			set.Key([]byte(k), 1, Existence(found))
			return fmt.Sprint(found)
		}
		set.Key([]byte(k), 1, Value([]byte(value)))
		return "=" + value
	}
}

// drawScan returns a scan that merges own writes, announces pages at any position, and may stop early.
func drawScan(t *rapid.T, keysOnly bool) program {
	bound := rapid.OneOf(anyKey, rapid.Just(""))
	rng := ports.KeyRange{Start: []byte(bound.Draw(t, "start")), End: []byte(bound.Draw(t, "end"))}
	reverse, limit := rapid.Bool().Draw(t, "reverse"), rapid.IntRange(0, 9).Draw(t, "limit")
	own, pages := anyState.Draw(t, "own"), rapid.SliceOfN(rapid.SliceOfN(bound, 0, 2), 9, 9).Draw(t, "pages")
	return func(s state, set *ReadSet) (seen string) {
		var writes buffer.Buffer
		merged := state{}
		maps.Copy(merged, s)
		for k, v := range own {
			if merged[k] = "own"; v == "" {
				delete(merged, k)
			}
			writes.Delete([]byte(k))
		}
		pairs, id := merged.pairs(rng), set.Scan(rng, reverse, keysOnly, writes.View())
		if reverse {
			slices.Reverse(pairs)
		}
		for i := range limit {
			for _, at := range pages[i] {
				set.Page(id, ports.KeyRange{Start: []byte(at), End: []byte(at)}, 2)
			}
			if i == len(pairs) {
				set.End(id)
				return seen + "end"
			}
			if set.Pair(id, pairs[i].Key, pairs[i].Value); keysOnly {
				pairs[i].Value = nil
			}
			seen += fmt.Sprintf("%q=%s ", pairs[i].Key, pairs[i].Value)
		}
		return seen
	}
}

// drawReads returns random reads of a state, a slightly different state, and whether the application would see the same
// there.
func drawReads(t *rapid.T) (set *ReadSet, later state, same bool) {
	first := state(anyState.Draw(t, "state"))
	later = state{}
	maps.Copy(later, first)
	changed := anyKey.Draw(t, "changed")
	if later[changed] = rapid.SampledFrom([]string{"0", "1", "absent"}).Draw(t, "to"); later[changed] == "absent" {
		delete(later, changed)
	}
	set, same = new(ReadSet), true
	for range rapid.IntRange(1, 3).Draw(t, "reads") {
		p := drawProgram(t)
		same = p(first, set) == p(later, new(ReadSet)) && same
	}
	return set, later, same
}

func TestReadsAreTrueWhereTheApplicationWouldSeeTheSame(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		set, later, same := drawReads(t)
		_, ok := set.Verify(later.pairs)
		require.Equal(t, same, ok)
	})
}

func TestReadsOfOneKeyAreMerged(t *testing.T) {
	one, two, yes, no := Value([]byte("1")), Value([]byte("2")), Existence(true), Existence(false)
	never := Result{kind: contradicted}
	for i, c := range []struct {
		first, second, want Result
		ts                  ports.Timestamp
	}{
		{one, one, one, 20}, {no, no, no, 20}, {yes, one, one, 20}, {one, yes, one, 10},
		{one, two, never, 0}, {one, no, never, 0}, {no, yes, never, 0}, {never, one, never, 0},
	} {
		k := []byte("k")
		got := Sorted([]KeyRead{{Key: []byte("z")}, {k, 10, c.first}, {k, 20, c.second}})
		require.Equal(t, []KeyRead{{k, c.ts, c.want}, {Key: []byte("z")}}, got, i)
	}
}

func TestDigestSeparatesKeysValuesAndPairs(t *testing.T) {
	var d digest
	a, b := []byte("a"), []byte("b")
	sums := map[digest]bool{
		d.with([]byte("ab"), nil): true, d.with(a, b): true, d.with(b, a): true,
		d.with(a, nil).with(b, nil): true, d.with(b, nil).with(a, nil): true,
	}
	require.Len(t, sums, 5)
}

func TestKeysCountOnceAndAnOverflowFreesTheSet(t *testing.T) {
	var s ReadSet
	for i := range 100 {
		s.Key(fmt.Append(nil, i%40), 1, Existence(true))
	}
	id := s.Scan(ports.KeyRange{}, false, false, buffer.View{})
	require.Equal(t, 41, s.Len())
	s.keys = make([]KeyRead, MaxReads-1)
	s.Key([]byte("7"), 1, Existence(true))
	require.Equal(t, MaxReads, s.Len())
	s.Key([]byte("new"), 1, Existence(true))
	s.Page(id, ports.KeyRange{}, 1)
	s.Pair(id, []byte("k"), nil)
	s.End(s.Scan(ports.KeyRange{}, false, false, buffer.View{}))
	require.Equal(t, ReadSet{overflowed: true}, s)
	require.Equal(t, MaxReads+1, s.Len())
}

func TestPartsGrowWithTheLogarithmOfAScan(t *testing.T) {
	for pages, parts := range map[int]int{16: 16, 1000: 75, 10_000: 113} {
		var s ReadSet
		id, rest := s.Scan(ports.KeyRange{}, false, false, buffer.View{}), ports.KeyRange{}
		for i := range pages {
			s.Page(id, rest, 1)
			k := fmt.Appendf(nil, "%05d", i)
			s.Pair(id, k, k)
			rest.Start = key.Next(k)
		}
		s.End(id)
		require.InEpsilon(t, parts, len(s.Ranges()), 0.15)
	}
}

// setMachine lets [smtest.Contract] check a ReadSet.
type setMachine struct{ ReadSet }

func (*setMachine) Step(*sm.Env, *ports.Event, *sm.Effects) {}
func (*setMachine) Done() bool                              { return true }
func (*setMachine) String() string                          { return "" }
func (m *setMachine) CloneInto(dst *setMachine)             { m.ReadSet.CloneInto(&dst.ReadSet) }

func TestReadSetKeepsTheContract(t *testing.T) {
	var m setMachine
	var own buffer.Buffer
	own.Delete([]byte("e"))
	m.Key([]byte("k"), 1, Value([]byte("v")))
	id := m.Scan(ports.KeyRange{Start: []byte("a"), End: []byte("z")}, false, false, buffer.View{})
	for _, at := range []string{"b", "x"} {
		m.Page(id, ports.KeyRange{Start: []byte(at)}, 1)
	}
	m.Pair(id, []byte("c"), []byte("v"))
	smtest.Contract(t, &m)

	before, after := sm.NewHash(), sm.NewHash()
	m.Fingerprint(before)
	m.scans[0].open.own = own.View()
	m.Fingerprint(after)
	require.NotEqual(t, before.Sum(), after.Sum())
}
