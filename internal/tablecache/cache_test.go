package tablecache

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tikvx/tikvx/internal/tableformat"
	"github.com/tikvx/tikvx/ports"
)

func at(ms int) ports.Timestamp { return ports.ComposeTimestamp(1_000_000+int64(ms), 5) }

func TestDecide(t *testing.T) {
	e := entry{Catalog: []byte("c"), first: at(0), last: at(800)}
	renewing := e
	renewing.isRenewing = true
	for name, c := range map[string]struct {
		entry entry
		ts    ports.Timestamp
		want  verdict
	}{
		"no entry":              {entry{}, at(0), read},
		"no catalog":            {entry{first: at(0), last: at(0)}, at(1), read},
		"before the first read": {e, at(0) - 1, read},
		"at the first read":     {e, at(0), use},
		"between the reads":     {e, at(700), use},
		"not yet due":           {e, at(1700), use},
		"due":                   {e, at(1701), renew},
		"being renewed":         {renewing, at(1799), use},
		"a second":              {renewing, at(1800) - 5, read},
	} {
		require.Equal(t, c.want, decide(c.entry, c.ts), name)
	}
}

// Reads finish in any order, while the stored values change.
func TestUsedValuesWereReadWithinASecondBefore(t *testing.T) {
	type sight struct {
		ms     int
		values Values
	}
	rapid.Check(t, func(t *rapid.T) {
		stored := rapid.SliceOfN(rapid.SampledFrom([]Values{
			{Catalog: []byte("a")}, {Catalog: []byte("b")}, {[]byte("a"), []byte("d")}, {},
		}), 6, 6).Draw(t, "values for each 700 ms")
		var c Cache
		var sights []sight
		for _, step := range rapid.SliceOf(rapid.IntRange(0, 41)).Draw(t, "times") {
			ms := 100 * step
			got, found := c.Get(Keys{}, at(ms))
			if !found {
				c.Put(Keys{}, at(ms), stored[ms/700])
				sights = append(sights, sight{ms, stored[ms/700]})
				continue
			}
			require.NotNil(t, got.Catalog)
			require.True(t, slices.ContainsFunc(sights, func(s sight) bool {
				return s.ms <= ms && ms-s.ms < 1000 && fmt.Sprint(s.values) == fmt.Sprint(got)
			}))
		}
	})
}

func TestOneCallRenewsAnEntry(t *testing.T) {
	var c Cache
	v := Values{Catalog: []byte("c")}
	c.Put(Keys{}, at(0), v)
	reads := 0
	for ms := 901; ms < 1000; ms++ {
		if _, found := c.Get(Keys{}, at(ms)); !found {
			reads++
		}
	}
	require.Equal(t, 1, reads)
	c.Put(Keys{}, at(901), v)
	for _, ms := range []int{100, 1800} {
		_, found := c.Get(Keys{}, at(ms))
		require.True(t, found)
	}
}

func TestCacheIsBounded(t *testing.T) {
	var c Cache
	for i := range 2*maxTables + 1 {
		c.Put(Keys{Catalog: fmt.Sprint(i)}, at(0), Values{})
		require.LessOrEqual(t, len(c.byKeys), maxTables)
	}
}

// PD's clock stands still for the first three seconds.
func TestDropTakesTwoStepsASecondApart(t *testing.T) {
	var slept time.Duration
	clock := Clock{
		Now: func(context.Context) (ports.Timestamp, error) {
			return at(max(int(slept.Milliseconds())-3000, 0)), nil
		},
		Sleep: func(_ context.Context, d time.Duration) error { slept += d; return nil },
	}
	ready := tableformat.Listing{State: tableformat.Ready, Unique: true}
	building := tableformat.Listing{State: tableformat.Building, Unique: true}
	c := tableformat.Catalog{Indexes: map[string]tableformat.Listing{"a": ready, "b": building, "kept": ready}}
	drop := func(names ...string) bool {
		isLast, err := clock.Drop(t.Context(), c, names)
		require.NoError(t, err)
		return isLast
	}
	require.True(t, drop())
	require.False(t, drop("a", "b"))
	require.Equal(t, map[string]tableformat.Listing{"a": building, "b": building, "kept": ready}, c.Indexes)
	require.Zero(t, slept)
	require.True(t, drop("a", "b"))
	require.Equal(t, map[string]tableformat.Listing{"kept": ready}, c.Indexes)
	require.Greater(t, slept, 4*time.Second)
}
