package batch_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

// tally counts the executions of a search, and those in which calls have shared a commit.
type tally struct{ executions, shared int }

// search executes calls in every order of their steps, with at most the given number of faults.
func (sum *tally) search(t interface{ Fatalf(string, ...any) }, s setting, faults int, calls ...program) {
	type choice struct{ taken, of int }
	for path := []choice{}; ; path[len(path)-1].taken++ {
		m, depth := newModel(s, calls), 0
		m.faults, m.choose = faults, func(n int) int {
			if depth++; depth > len(path) {
				path = append(path, choice{0, n})
			}
			return path[depth-1].taken
		}
		if m.execute(); m.wrong != "" {
			t.Fatalf("%s, with %+v:\n%v", m.wrong, s, m)
		}
		sum.executions++
		if slices.ContainsFunc(m.stored, func(v version) bool { return len(v.runs) > 1 }) {
			sum.shared++
		}
		for len(path) > 0 && path[len(path)-1].taken == path[len(path)-1].of-1 {
			path = path[:len(path)-1]
		}
		if len(path) == 0 {
			return
		}
	}
}

// Only b exists at first.
var programs = []program{
	"pa", "ga pa", "gb pa", "ga pb", "sa pc", "ia", "da", "gb la", "gb ga ? pa", "db", "ga . pa", "ga ia gb ib",
	"ga db ib", "ia da pc", "t gb pc", "t gb", "sa", "u ga pa", "pc ga , ib", "oa pa", "ga x pa", "pa db",
}

func TestEveryOrderOfTwoCalls(t *testing.T) {
	var sum tally
	for i, first := range programs {
		for j, second := range programs {
			faults := 1
			switch {
			case testing.Short() && (i+j)%4 != 0:
				continue
			case !testing.Short() && max(i, j) < 3:
				faults = 2
			}
			sum.search(t, setting{linked: true}, faults, first, second, noLateCall)
			sum.search(t, setting{}, faults-1, first, second)
		}
	}
	t.Logf("%+v", sum)
	require.Greater(t, sum.shared, sum.executions/20)
}

func TestEveryOrderOfThreeCalls(t *testing.T) {
	var sum tally
	some := programs[:4]
	if testing.Short() {
		some = programs[:2]
	}
	for i := range len(some) * len(some) * len(some) {
		n := len(some)
		sum.search(t, setting{linked: true}, 1, some[i%n], some[i/n%n], some[i/n/n], noLateCall)
	}
	t.Logf("%+v", sum)
	require.Greater(t, sum.shared, sum.executions/10)
}

// The calls take turns only on their own keys, and the third begins at any moment.
func TestEveryOrderOfThreeCallsWithALateOne(t *testing.T) {
	var sum tally
	for _, calls := range [][]program{
		{"ga pa", "ga pa", "ga pa"}, {"ga pa gb pb", "gb pb pc", "pc pa"}, {"gb pa", "ga pa", "gb pb"},
		{"ga . pa", "ga pb pa", "gb db"}, {"ia", "ia pb", "ga , pb"},
	} {
		if sum.search(t, setting{}, 1, calls...); testing.Short() {
			break
		}
	}
	t.Logf("%+v", sum)
	require.Greater(t, sum.shared, sum.executions/10)
}

func TestEveryOrderOfThreeDrawnCalls(t *testing.T) {
	words := rapid.SampledFrom(strings.Fields("ga pa gb pb sa sb pc ia ib da db la lb ? . , t x"))
	functions := rapid.OneOf(rapid.SampledFrom(programs), rapid.Custom(func(t *rapid.T) program {
		return program(strings.Join(rapid.SliceOfN(words, 1, 5).Draw(t, "words"), " "))
	}))
	var sum tally
	rapid.Check(t, func(t *rapid.T) {
		s := setting{linked: true, txnSize: rapid.SampledFrom([]int{0, 0, 0, 12}).Draw(t, "size")}
		sum.search(t, s, 1, append(rapid.SliceOfN(functions, 3, 3).Draw(t, "calls"), noLateCall)...)
	})
	t.Logf("%+v", sum)
	require.Greater(t, sum.shared, sum.executions/50)
}

// In each history a rival has put b. In the next commit A has put a, and then B has read a key and put a.
func TestOracleRejectsALongForkAndALostUpdate(t *testing.T) {
	explains := func(second program, read, stored string) bool {
		rival := &record{name: "R", program: "pb", isRival: true, counts: true}
		o := oracle{stored: []version{{data: data{1: "old"}}, {data: data{1: "R"}, runs: []*record{rival}}, {
			data: data{stored, "R"}, runs: []*record{
				{name: "A", program: "pa", counts: true},
				{name: "B", program: second, log: read, counts: true},
			},
		}}}
		return o.explains()
	}
	require.True(t, explains("gb pa", "(R)", "B(R)"))
	require.False(t, explains("gb pa", "(old)", "B(old)"))
	require.True(t, explains("ga pa", "(A)", "B(A)"))
	require.False(t, explains("ga pa", "()", "B()"))
}
