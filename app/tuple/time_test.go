package tuple_test

import (
	"bytes"
	"encoding/hex"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/app/tuple"
)

var times = tuple.Of2[time.Time, string](tuple.New("t"))

func TestTimesKeepTheirOrder(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	draw := func() time.Time {
		return time.Unix((random.Int64()-1<<62)>>(2+random.IntN(62)), random.Int64N(1e9)>>random.IntN(32))
	}
	for range 10_000 {
		a, b := draw(), draw()
		parsed, _, err := times.Parse(times.Key(a, ""))
		require.NoError(t, err)
		require.Equal(t, a.UTC(), parsed)
		require.Equal(t, a.Compare(b), bytes.Compare(times.Key(a, ""), times.Key(b, "")))
		require.Equal(t, b.After(a), times.Range(tuple.After(a)).Contains(times.Key(b, "x")))
		require.True(t, times.Range(tuple.From(a), tuple.Through(a)).Contains(times.Key(a, "x")))
	}
}

func TestTimeIsANestedTuple(t *testing.T) {
	at := time.Date(2031, 5, 6, 9, 8, 9, 250_000, time.FixedZone("", 2*3600))
	require.Equal(t, `("t", time(2031-05-06T07:08:09.00025Z), "")`, tuple.Format(times.Key(at, "")))
	require.Equal(t, `("t", time(0001-01-01T00:00:00Z), "")`, tuple.Format(times.Key(time.Time{}, "")))
	require.NotContains(t, tuple.Format(times.Key(at.AddDate(8000, 0, 0), "")), "time(", "that would not be parsed")
	require.Equal(t, "027400"+"0513fe16010000"+"0200", hex.EncodeToString(times.Key(time.Unix(-1, 256), "")))
	for name, nested := range map[string]string{
		"no integer": "0500", "one integer": "051400", "three integers": "0514141400", "no end": "051414",
		"a string": "0502001400", "negative fraction": "051413fe00", "a whole second": "0514183b9aca0000",
		"too many seconds": "051c80000000000000001400",
	} {
		key, _ := hex.DecodeString("027400" + nested)
		_, err := tuple.Of1[time.Time](times).Parse(key)
		require.ErrorIs(t, err, tuple.ErrFormat, name)
	}
}

func TestKeysOfSixElements(t *testing.T) {
	six := tuple.Of6[int, string, bool, uint8, float64, time.Time](tuple.New("six"))
	key := six.Key(1, "b", true, 4, 5.5, time.Unix(6, 0))
	require.Equal(t, `("six", 1, "b", true, 4, 5.5, time(1970-01-01T00:00:06Z))`, tuple.Format(key))
	a, b, c, d, e, f, err := six.Parse(key)
	require.NoError(t, err)
	five := six.With(a)
	require.Equal(t, key, five.Key(b, c, d, e, f))
	require.Equal(t, key, five.With(b).Key(c, d, e, f))
	b, c, d, e, f, err = five.Parse(key)
	require.NoError(t, err)
	require.Equal(t, key, six.Key(a, b, c, d, e, f))
	require.True(t, six.Range(tuple.From(1)).Contains(key))
	require.False(t, five.Range(tuple.After("b")).Contains(key))
	require.Equal(t, []string{`("six")`, `("six", 1)`}, []string{six.String(), five.String()})
}
