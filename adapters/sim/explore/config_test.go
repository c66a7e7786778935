package explore

import (
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

func writeSkew(name string) Config {
	return Config{SerialOrder: true, Clients: []Program{
		program(name, Get.on("a"), Write.on("b")), program(name, Get.on("b"), Write.on("a")),
	}}
}

func alone(ops ...Op) Config { return Config{Clients: []Program{{Ops: ops}}} }

func exhaust(t *testing.T, c Config) Result {
	t.Helper()
	r := New(c).Run()
	require.True(t, r.Exhausted, r.Violation)
	r.Elapsed = 0
	return r
}

func TestProgramsWithEqualNamesAreAllSearched(t *testing.T) {
	for _, name := range []string{"", "doctor", "cleaner", "keeper"} {
		require.Equal(t, NoSerialOrder, New(writeSkew(name)).Run().Violation, name)
	}
	p, q := program("p", Write.on("a")), program("q", Write.on("a"))
	require.Equal(t,
		exhaust(t, Config{Clients: []Program{p, q.fast()}}), exhaust(t, Config{Clients: []Program{p, p.fast()}}))
}

func TestInvalidConfigurationsAreRejected(t *testing.T) {
	one := []Program{writer("a")}
	begin, end, write := BeginStatement.on(""), EndStatement.on(""), Write.on("a")
	for want, c := range map[string]Config{
		"no clients":            {},
		"4 clients":             {Clients: slices.Repeat(one, 4)},
		"10 clients":            {Clients: slices.Repeat(one, 10)},
		"Peers is 3":            {Clients: one, Peers: 3, Budget: Budget{Transfer: 1}},
		"in a serializable":     {Clients: []Program{serializable("", Flush.on("a"), write)}},
		"is unknown":            alone(Op{Kind: Reserve + 1}),
		"needs a key":           alone(Abort.on("")),
		"have one key":          alone(Abort.on("ab")),
		"whole program":         alone(Get.on("a"), Abort.on("a")),
		"of a pessimistic":      alone(Lock.on("a"), write, Get.on("a")),
		"c1: operation 2 (put)": alone(write, Put.on("b")),
		"is not a read":         alone(write, write),
		"follows a flush":       alone(Flush.on("a"), Get.on("b"), write),
		"would omit":            alone(InsertAndDelete.on("b"), Flush.on("a"), write),
		"in a pessimistic":      alone(Lock.on("a"), Flush.on("a"), write),
		"earlier timestamp":     alone(GuardAt.on("a")),
		"in a statement":        alone(begin, Statement.on("a"), end),
		"has no end":            alone(begin),
		"outside a statement":   alone(end),
		"first run":             alone(begin, FirstRun.on(""), end),
	} {
		x := New(c)
		r := x.Run()
		require.False(t, r.Exhausted, want)
		require.Regexp(t, "^"+InvalidConfig, r.Violation)
		require.Contains(t, r.Violation, want)
		require.Contains(t, x.Shortest(0), r.Violation)
		require.NotPanics(t, func() { _, _ = x.Replay("c1 begins") }, want)
	}
}

func TestCommittedConfigurationsAreValid(t *testing.T) {
	for _, c := range Configurations(false) {
		require.NoError(t, New(c).invalid, c.Name)
	}
}

func TestBoundsNeedNoOrder(t *testing.T) {
	c := alone(Write.on("abc"))
	c.Bounds = []string{"b", "c"}
	want := exhaust(t, c)
	c.Bounds = []string{"c", "b", "c"}
	require.Equal(t, want, exhaust(t, c))
}

func TestTransferGetsASecondPeer(t *testing.T) {
	c := alone(Write.on("a"))
	c.Budget[Transfer], c.Peers = 1, 2
	want := exhaust(t, c)
	for c.Peers = range 2 {
		require.Equal(t, want, exhaust(t, c))
	}
}

func TestSplitWithoutAKeyTriesEveryKey(t *testing.T) {
	c := alone(Write.on("abc"))
	c.Budget[Split] = 2
	x := New(c)
	s := x.initialState()
	play(t, x, &s, "the region is split at c", "the region is split at b", "c1 begins", "c1: prewrite b of T1 → ok")
}

func TestUnusedBudgetIsReported(t *testing.T) {
	c := alone(Write.on("a"))
	c.SplitAt, c.Budget = "b", Budget{Lose: 1, Crash: 3, Split: 2, Forget: 1}
	require.Equal(t, Budget{Crash: 2, Split: 1, Forget: 1}, exhaust(t, c).Unused)

	c = alone(Put.on("a"), Flush.on("a"), Write.on("c"))
	c.SplitAt, c.Bounds, c.Budget = "b", []string{"b"}, Budget{Split: 1}
	require.Equal(t, c.Budget, exhaust(t, c).Unused)
}

func TestCountersDoNotWrapAround(t *testing.T) {
	exhaust(t, alone(append(slices.Repeat([]Op{{Kind: Timestamp}}, 254), Write.on("a"))...))

	c := alone(Get.on("a"))
	c.Budget[Transfer] = 1
	for i := range 256 {
		c.Bounds = append(c.Bounds, fmt.Sprint(i))
	}
	x := New(c)
	s := x.initialState()
	play(t, x, &s, "region 257 gets another leader")
}

func TestDifferentStatesHaveDifferentFingerprints(t *testing.T) {
	first := New(alone()).initialState()
	a, b := first, first
	a.maxTS[0], b.maxTS[1] = 5, 5
	require.NotEqual(t, a.fingerprint(false), b.fingerprint(false))
	a, b = first, first
	a.spent[Transfer], b.spent[Expire] = 1, 64
	require.NotEqual(t, a.fingerprint(false), b.fingerprint(false))
}
