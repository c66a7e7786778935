package tuple

import (
	"bytes"
	"cmp"
	"math"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tikvx/tikvx/ports"
)

type (
	name   string
	blob   []byte
	toggle bool
	weight float64
	uuid   [16]byte
	offset int16
	serial uint32
)

// The strings consist of the bytes that the encoding treats specially, so that they are often prefixes of each other.
var (
	blobs    = rapid.SliceOfN(rapid.SampledFrom([]byte{0, 1, 2, 'a', 0xFE, 0xFF}), 0, 3)
	texts    = rapid.Map(blobs, func(b []byte) string { return string(b) })
	integers = rapid.OneOf(rapid.Int64Range(-2, 2), rapid.Int64Range(-257, 257), rapid.Int64())
	floats   = rapid.OneOf(rapid.Float64(), rapid.SampledFrom(extremes))
	extremes = []float64{math.Inf(-1), math.Copysign(0, -1), 0, math.Inf(1)}
	uuids    = rapid.Map(blobs, func(b []byte) (u [16]byte) { copy(u[13:], b); return u })
)

func compareFloats(a, b float64) int {
	return cmp.Or(cmp.Compare(a, b), cmp.Compare(math.Copysign(1, a), math.Copysign(1, b)))
}

func compareBools(a, b bool) int { return cmp.Compare(boolean(a).Number, boolean(b).Number) }

// checkElements compares the order, the round trip and the ranges of keys with those of their elements.
func checkElements[A Element](t *testing.T, values *rapid.Generator[A], compare func(a, b A) int) {
	rapid.Check(t, func(t *rapid.T) {
		space := New(texts.Draw(t, "name"))
		keys := Of2[A, string](space)
		a, b := values.Draw(t, "a"), values.Draw(t, "b")
		x, y := texts.Draw(t, "x"), texts.Draw(t, "y")
		key := keys.Key(a, x)
		require.Equal(t, cmp.Or(compare(a, b), cmp.Compare(x, y)), bytes.Compare(key, keys.Key(b, y)))

		gotA, gotX, err := keys.Parse(key)
		require.NoError(t, err)
		require.Zero(t, compare(a, gotA))
		require.Equal(t, x, gotX)

		require.Equal(t, key, keys.With(a).Key(x))
		require.Equal(t, compare(a, b) == 0, keys.With(b).Range().Contains(key))
		require.Equal(t, compare(a, b) == 0 && x == y, keys.With(b).With(y).Range().Contains(key))
		require.True(t, space.Range().Contains(key) && space.Range().Contains(space.Key()))
		other := New(texts.Draw(t, "other name"))
		require.Equal(t, other == space, other.Range().Overlaps(space.Range()))

		var bounds []Bound[A]
		inside := true
		for _, kind := range rapid.SliceOfN(rapid.IntRange(0, 4), 0, 3).Draw(t, "bounds") {
			limit := values.Draw(t, "limit")
			order := compare(a, limit)
			bounds = append(bounds, []Bound[A]{{}, From(limit), After(limit), Before(limit), Through(limit)}[kind])
			inside = inside && []bool{true, order >= 0, order > 0, order < 0, order <= 0}[kind]
		}
		r := keys.Range(bounds...)
		require.Equal(t, inside, r.Contains(key))
		require.False(t, r.Contains(space.Key()))
		require.LessOrEqual(t, string(r.Start), string(r.End))
		require.True(t, space.Range().Contains(r.Start))
		require.LessOrEqual(t, string(r.End), string(space.Range().End))
	})
}

func TestKeysAndRangesFollowTheirElements(t *testing.T) {
	t.Run("string", func(t *testing.T) { checkElements(t, texts, cmp.Compare) })
	t.Run("bytes", func(t *testing.T) { checkElements(t, blobs, bytes.Compare) })
	t.Run("int64", func(t *testing.T) { checkElements(t, integers, cmp.Compare) })
	t.Run("uint64", func(t *testing.T) { checkElements(t, rapid.Uint64(), cmp.Compare) })
	t.Run("float64", func(t *testing.T) { checkElements(t, floats, compareFloats) })
	t.Run("bool", func(t *testing.T) { checkElements(t, rapid.Bool(), compareBools) })
	t.Run("uuid", func(t *testing.T) {
		checkElements(t, uuids, func(a, b [16]byte) int { return bytes.Compare(a[:], b[:]) })
	})
}

func TestNamedTypesHaveTheKeysOfTheirUnderlyingTypes(t *testing.T) {
	s := New("t")
	key := Of4[string, []byte, bool, float64](s).Key("a\x00", []byte{0, 0xFF}, true, -1.5)
	four := Of4[name, blob, toggle, weight](s)
	require.Equal(t, key, four.Key("a\x00", blob{0, 0xFF}, true, -1.5))
	require.Equal(t, key, four.With("a\x00").With(blob{0, 0xFF}).With(true).With(-1.5).Key())
	require.True(t, four.Range(Through[name]("a\x00")).Contains(key))
	a, b, c, d, err := four.Parse(key)
	require.NoError(t, err)
	clear(key) // the results are copies
	require.Equal(t, []any{name("a\x00"), blob{0, 0xFF}, toggle(true), weight(-1.5)}, []any{a, b, c, d})

	key = Of3[[16]byte, int, uint](s).Key([16]byte{1, 15: 2}, -300, 7)
	three := Of3[uuid, offset, serial](s)
	require.Equal(t, key, three.Key(uuid{1, 15: 2}, -300, 7))
	require.False(t, three.Range(After(uuid{1, 15: 2})).Contains(key))
	e, f, g, err := three.Parse(key)
	require.NoError(t, err)
	require.Equal(t, []any{uuid{1, 15: 2}, offset(-300), serial(7)}, []any{e, f, g})
}

func TestRangesHaveExactBounds(t *testing.T) {
	s := New("t")
	numbers := Of1[int](s)
	between := func(start, end string) ports.KeyRange {
		return ports.KeyRange{Start: []byte("\x02t\x00" + start), End: []byte("\x02t\x00" + end)}
	}
	require.Equal(t, between("", "\xff"), s.Range())
	require.Equal(t, between("\x00", "\xff"), numbers.Range())
	require.Equal(t, between("\x15\x01", "\x15\x02"), numbers.Range(From(1), Before(2)))
	require.Equal(t, between("\x15\x01\xff", "\x15\x02\xff"), numbers.Range(After(1), Through(2)))
	require.Equal(t, between("\x15\x02", "\x15\x02"), numbers.Range(From(2), Before(1)))
	require.Equal(t, Of1[string](s).Key("u"), s.Sub("u").Key())
}

func TestZeroSpaceHasNoKeys(t *testing.T) {
	var s Space
	var pairs Of2[string, int]
	for _, key := range [][]byte{s.Key(), s.Sub("a").Key(), pairs.Key("a", 1), pairs.With("a").With(1).Key()} {
		require.Nil(t, key)
	}
	for _, r := range []ports.KeyRange{s.Range(), s.Sub("a").Range(), pairs.Range(From("a")), pairs.With("a").Range()} {
		require.True(t, r.Empty())
		require.Equal(t, r.Start, r.End)
	}
	_, _, err := pairs.Parse(Of1[int](New("a")).Key(1))
	require.ErrorIs(t, err, ErrFormat)
}

// rejects requires that Parse fails for each suffix of a valid start, with zero results and without the key's text.
func rejects[A Element](t *testing.T, suffixes ...string) {
	t.Helper()
	keys := Of2[string, A](New("t"))
	for _, suffix := range suffixes {
		first, second, err := keys.Parse(append(New("t").Sub("secret").Key(), unhex(t, suffix)...))
		require.ErrorIs(t, err, ErrFormat, suffix)
		require.NotContains(t, err.Error(), "secret")
		require.Zero(t, first)
		require.Zero(t, second)
	}
}

func TestParseRejectsWhatKeyDoesNotWrite(t *testing.T) {
	rejects[int64](t, "", "00", "ff14", "15", "1500", "160001", "13ff", "12fffe", "1414", "26", "0200",
		"1c8000000000000000", "0c7ffffffffffffffe", "0c0000000000000000")
	rejects[uint64](t, "13fe", "1d08ffffffffffffffff")
	rejects[int8](t, "1580", "137e")
	rejects[uint8](t, "160100")
	rejects[string](t, "02", "0261", "026100ff", "016100", "02610000")
	rejects[[]byte](t, "01", "026100")
	rejects[float64](t, "2180000000000000", "2080000000", "14")
	rejects[bool](t, "25", "28", "14")
	rejects[[16]byte](t, "30000000000000000000000000000000", "0100")
	for _, key := range [][]byte{nil, {2}, Of1[int](New("u")).Key(1), Of1[int](New("t\x00")).Key(1)} {
		_, err := Of1[int](New("t")).Parse(key)
		require.ErrorIs(t, err, ErrFormat)
	}
}

// checkInverse requires that a key which Parse accepts is the key of its elements.
func checkInverse[A, B Element](t *testing.T, key []byte) {
	keys := Of2[A, B](New(""))
	a, b, err := keys.Parse(key)
	if err != nil {
		require.ErrorIs(t, err, ErrFormat)
		return
	}
	require.Equal(t, key, keys.Key(a, b))
}

func FuzzParse(f *testing.F) {
	s := New("")
	f.Add(Of2[string, int64](s).Key("a\x00", math.MinInt64))
	f.Add(Of2[uint64, []byte](s).Key(math.MaxUint64, []byte{0, 0xFF}))
	f.Add(Of2[float64, int8](s).Key(math.NaN(), -128))
	f.Add(Of2[uuid, bool](s).Key(uuid{1}, true))
	f.Fuzz(func(t *testing.T, key []byte) {
		checkInverse[string, int64](t, key)
		checkInverse[uint64, []byte](t, key)
		checkInverse[float64, int8](t, key)
		checkInverse[uuid, bool](t, key)
		checkInverse[serial, name](t, key)
	})
}
