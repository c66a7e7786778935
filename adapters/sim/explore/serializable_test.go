package explore

import (
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

func TestSnapshotIsolationHasTheAnomalies(t *testing.T) {
	for _, c := range Anomalies() {
		require.Equal(t, NoSerialOrder, New(c).Run().Violation, c.Name)
	}
}

// The anomaly of a read-only transaction needs that transaction.
func TestWritersAloneHaveASerialOrder(t *testing.T) {
	list := Anomalies()
	c := list[slices.IndexFunc(list, func(c Config) bool { return c.Name == "snapshot isolation: read-only anomaly" })]
	c.Clients = c.Clients[:2]
	r := New(c).Run()
	require.Empty(t, r.Violation)
	require.True(t, r.Exhausted)
}

// A store that forgets its max_ts lets a one-phase commit land below a validation.
func TestReadsAreCheckedAtTheCommit(t *testing.T) {
	rivals := inTwoRegions("", "", serializable("absent", InsertAndDelete.on("a"), Write.on("c")), writer("a"))
	c := rivals.config(0)
	c.store = Execute
	require.Contains(t, New(c).Run().Violation, "of a, which is not true at its commit")
}

// In the states that a short search reaches, the reads of random serializable programs match the data at their
// commit_ts.
func TestDrawnSerializablePrograms(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		c := drawConfig(t)
		p := &c.Clients[0]
		p.Ops = slices.DeleteFunc(p.Ops, func(op Op) bool { return op.Kind == Advance || op.Kind == GuardAt })
		extra := rapid.SampledFrom([]OpKind{Scan, ScanFirst, ScanLast, Get}).Draw(t, "read").on("ac")
		p.Ops = slices.Insert(p.Ops, rapid.IntRange(0, len(p.Ops)-1).Draw(t, "position"), extra)
		reserved := rapid.SampledFrom([]string{"", "", "", "a", "b", "ab", "a b", "b a"}).Draw(t, "reserved")
		for i, keys := range strings.Fields(reserved) {
			p.Ops = slices.Insert(p.Ops, i, Reserve.on(keys))
		}
		p.Serializable, p.Pessimistic, c.SerialOrder, c.Limit = true, rapid.Bool().Draw(t, "pessimistic"), true, 500
		requireNoViolation(t, c)
	})
}
