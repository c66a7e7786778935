package watchmodel

import (
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tikvx/tikvx/adapters/sim/explore/ledger"
	"github.com/tikvx/tikvx/tests/support/statecount"
)

// maxTestStates limits the configurations that the tests search. `make explore` searches all.
const maxTestStates = 3000

func TestStateCountsMatchLedger(t *testing.T) {
	table, err := ledger.Read("testdata/states.tsv")
	require.NoError(t, err)
	var names []string
	for _, c := range Configurations() {
		if names = append(names, c.Name); table.States(c.Name) <= maxTestStates {
			r := Search(c)
			require.Empty(t, r.Violation, c.Name)
			require.Empty(t, statecount.Check(table, c.Name, r.States, r.Ends), c.Name)
		}
	}
	require.Equal(t, names, table.Names())
}

// The store commits a key without telling its registration.
func TestLostChangeIsAViolation(t *testing.T) {
	s := newState(&Config{Txns: []Txn{{Keys: "b", OnePhase: true}}})
	for steps := s.work(); steps[0].kind != stepTxn; steps = s.work() {
		s.apply(steps[0])
	}
	s.advance(0)
	s.feeds[0].events = nil
	require.Contains(t, s.catchUp(), "has [], want [b=01@2-3]")
}

func drawTxn(t *rapid.T) Txn {
	if rapid.Bool().Draw(t, "one phase") {
		return Txn{Keys: rapid.SampledFrom([]string{"b", "g", "m"}).Draw(t, "key"), OnePhase: true}
	}
	return Txn{
		Keys:     rapid.SampledFrom([]string{"b", "g", "bg", "bm", "bgm", "bcgmn"}).Draw(t, "keys"),
		Rollback: rapid.IntRange(0, 4).Draw(t, "rollback") == 4, Rewrite: rapid.Bool().Draw(t, "rewrite"),
		Vanish: rapid.IntRange(0, 4).Draw(t, "vanish") == 4,
	}
}

// Random orders of configurations that are too large for a search.
func TestEveryChangeComesOnceAndInOrder(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		count := func(name string, most int) int { return rapid.IntRange(0, most).Draw(t, name) }
		c := Config{
			Bounds:  rapid.SampledFrom([]string{"", "k", "fk"}).Draw(t, "bounds"),
			SplitAt: rapid.SampledFrom([]string{"", "f", "kc", "nfk"}).Draw(t, "splits"),
			Txns:    rapid.SliceOfN(rapid.Custom(drawTxn), 1, 8).Draw(t, "txns"),
			Merges:  count("merges", 3), Breaks: count("breaks", 3), GCs: count("gcs", 4) / 4,
			Resolves: count("resolves", 20), EarlyResolves: count("early", 1) == 1, LateSnapshots: count("late", 1) == 1,
			SlowCaller: count("slow", 1) == 1, Room: count("room", 8), Stalls: count("stalls", 8),
			Spills: count("spills", 1) == 1, DiskErrors: count("disk errors", 1),
		}
		c.Txns[0].Early = count("early commit", 1) == 1 && !c.Txns[0].OnePhase
		require.Empty(t, Walk(c, func(n int) int { return rapid.IntRange(0, n-1).Draw(t, "step") }))
	})
}
