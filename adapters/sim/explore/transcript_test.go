package explore

import (
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestPathShowsReadsAndCycle(t *testing.T) {
	c := writeSkew("doctor")
	c.Stored = []string{"a"}
	path := New(c).Shortest(0)
	require.Contains(t, path, "c2 hears: get b at T2 → ok\n# c2 reads b as absent\n")
	require.Contains(t, path, `# cycle:
#   T1 (c1, doctor) precedes T2: T1 read a = "T0", and missed the write of T2
#   T2 (c2, doctor) precedes T1: T2 read b as absent, and missed the write of T1
violation: `)
}

func TestEachAnomalyHasACycleAndReplays(t *testing.T) {
	lineBreaks := writeSkew("two\nlines")
	lineBreaks.Name, lineBreaks.Clients[0].Ops[1] = "two\nlines", Write.on("b\n")
	for _, c := range append(Anomalies(), lineBreaks) {
		path := New(c).Shortest(0)
		require.GreaterOrEqual(t, strings.Count(path, " precedes "), 2, path)
		if strings.Contains(c.Name, "read-only") {
			require.Equal(t, 3, strings.Count(path, " precedes "), path)
		}
		for _, text := range []string{path, regexp.MustCompile("(?m)^#.*\n").ReplaceAllString(path, "")} {
			violation, err := New(c).Replay(text)
			require.NoError(t, err)
			require.Equal(t, NoSerialOrder, violation)
		}
	}
}

func TestEachKindOfReadShowsItsValues(t *testing.T) {
	const both = `# c1 reads a = "T0", b as absent`
	for _, test := range []struct {
		config Config
		want   string
	}{
		{alone(BatchGet.on("ab")), both},
		{alone(Lock.on("ab")), both},
		{alone(Scan.on("ab")), `# c1 reads a = "T0"`},
		{alone(BeginStatement.on(""), Lock.on("a"), EndStatement.on("")), `# c1 reads a = "T0"`},
		{alone(CheckExistence.on("ab")), both}, // the session also asks for the values
		{alone(Write.on("ab")), ""},
	} {
		test.config.Stored = []string{"a"}
		x, got := New(test.config), ""
		for s := x.initialState(); !s.isTerminal(); {
			st := x.enabled(&s, nil)[0]
			got += commentOnReads(&s, st)
			require.Empty(t, x.apply(&s, st))
		}
		require.Equal(t, test.want, got)
	}
}

// Released versions took Peers, Bounds and an empty SplitAt literally.
func TestReleasedPathsReplay(t *testing.T) {
	c := alone(Write.on("ab"))
	c.Bounds, c.Budget = []string{"c", "b"}, Budget{Transfer: 1, Split: 1}
	const path = "the region is split at \nc1 begins\nregion 1 gets another leader\nc1: prewrite a,b of T1 → ok\n"
	_, err := New(c).Replay(path)
	require.NoError(t, err)
	_, err = New(c).Picture(path)
	require.NoError(t, err)
}
