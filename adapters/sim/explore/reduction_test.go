package explore

import (
	"maps"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

// config returns a committed configuration by the index of its scenario.
func config(index int, polls uint8, budget ...Fault) Config {
	c := scenarios()[index]
	return c.config(polls, budget...)
}

// named returns a committed configuration by the name of its scenario.
func named(name string, budget ...Fault) Config {
	for _, c := range allCasts() {
		if c.name == name {
			return c.config(0, budget...)
		}
	}
	panic("no cast has the name " + name)
}

// endsInOrder returns the sorted fingerprints of a search's terminal states.
func (x *Explorer) endsInOrder() []uint64 {
	var list []uint64
	for _, v := range x.ends.table {
		if v != 0 {
			list = append(list, v)
		}
	}
	slices.Sort(list)
	return list
}

// machines returns the fingerprints of all machine states that the search reached.
func (x *Explorer) machines() map[uint64]bool {
	seen := map[uint64]bool{}
	for _, c := range x.clients {
		if c.machine != nil {
			seen[c.base.Sum()] = true
		}
	}
	return seen
}

// Without reductions the search visits more global states, but the same machine states and terminal states.
func TestReductionsKeepTheEnds(t *testing.T) {
	lone := scenario{name: "a writer", clients: scenarios()[0].clients[:1]}
	for _, config := range []Config{
		lone.config(0, Lose, Split), lone.config(0, Lose, Transfer), lone.config(0, Late, Transfer),
		config(0, 0), config(1, 0, Crash), config(1, 0, Split), config(1, 0, Expire), config(1, 0, Late),
		config(1, 0, Cancel), config(3, 0, Duplicate), config(3, 1, Expire),
		config(3, 0, Crash), config(3, 0, Split), config(3, 0, Cancel), config(3, 0, Late), config(4, 0, Crash),
		named("one-phase writers", Transfer), named("one-phase writer and reader", Lose),
		named("async and one-phase writer", Crash), named("async writer and reader", Split),
		named("locks of two keys"), named("locks of one key of two"), named("locks in opposite orders"),
		named("two who share a lock"), named("two statements"), named("statement without its key"),
	} {
		t.Run(config.Name, func(t *testing.T) {
			reduced := New(config)
			fast := reduced.Run()
			config.noReduction = true
			plain := New(config)
			slow := plain.Run()
			require.Empty(t, fast.Violation+slow.Violation)
			require.Less(t, fast.States, slow.States)
			require.True(t, slices.Equal(plain.endsInOrder(), reduced.endsInOrder()))
			require.True(t, maps.Equal(plain.machines(), reduced.machines()))
		})
	}
}

// Recomputing every step gives the same result as the memoized search.
func TestMemoizationChangesNothing(t *testing.T) {
	config := config(1, 0, Crash)
	fast := New(config).Run()
	config.noMemo = true
	slow := New(config).Run()
	fast.Elapsed, slow.Elapsed = 0, 0
	require.Equal(t, fast, slow)
	require.True(t, fast.Exhausted)
}

func TestLimitedSearchIsNotExhausted(t *testing.T) {
	config := config(0, 0)
	config.Limit = 1000
	r := New(config).Run()
	require.False(t, r.Exhausted)
	require.Empty(t, r.Violation)
	require.Equal(t, 1001, r.States)
}

func TestSecondRunGivesSameResult(t *testing.T) {
	x := New(config(1, 0, Crash))
	first := x.Run()
	second := x.Run()
	first.Elapsed, second.Elapsed = 0, 0
	require.Equal(t, first, second)
	require.Empty(t, x.Shortest(100_000), "nothing is wrong here")
}
