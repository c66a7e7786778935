package exhaust

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// An anomaly is a set of concurrent transactions, and a pattern for the outcomes that show it. The first ten are those
// of Hermitage (github.com/ept/hermitage), which credits the last to Fekete et al.
type anomaly struct {
	name         string
	transactions []op
	pattern      string
}

var anomalies = []anomaly{
	{"dirty write (G0)", []op{txn(set("a1"), set("b1")), txn(set("a2"), set("b2"))}, `=> (12|21)`},
	{"aborted read (G1a)", []op{rolledBack(set("a1")), txn(read("a"))}, `\| 1 =>`},
	{"intermediate read (G1b)", []op{txn(set("a1"), set("a2")), txn(read("a"))}, `\| 1 =>`},
	{"circular information flow (G1c)", []op{txn(set("a1"), read("b")), txn(set("b2"), read("a"))}, `^2 \| 1 =>`},
	{
		"observed transaction vanishes (OTV)",
		[]op{txn(set("a1"), set("b1")), txn(set("a2"), set("b2")), txn(read("a"), read("b"))},
		`\| (1 [^1]|2 [^2]) =>`,
	},
	{"predicate-many-preceders (PMP)", []op{txn(readAll, readAll), txn(set("c1"))}, `^00-- 001-`},
	{"lost update (P4)", []op{txn(read("a"), set("a1")), txn(read("a"), set("a2"))}, `^0 \| 0 =>`},
	{"read skew (G-single)", []op{txn(read("a"), read("b")), txn(set("a1"), set("b1"))}, `^(0 1|1 0)`},
	{"write skew (G2-item)", []op{txn(read("b"), set("a1")), txn(read("a"), set("b2"))}, `^0 \| 0 =>`},
	{"write skew on a range (G2)", []op{txn(readAll, set("c1")), txn(readAll, set("d2"))}, `^00-- \| 00-- =>`},
	{"read-only anomaly", []op{txn(read("b"), set("a1")), txn(set("b2")), txn(readAll)}, `^0 \| \| 02-- =>`},
}

func rolledBack(body ...op) op { return op{verb: begin, body: body, rollback: true} }

func (a anomaly) isIn(outcomes map[string]bool) bool {
	pattern := regexp.MustCompile(a.pattern)
	for o := range outcomes {
		if pattern.MatchString(strings.ReplaceAll(o, started, "")) {
			return true
		}
	}
	return false
}

// columns are those of the table, after the name and the description.
var columns = []struct {
	name                      string
	pessimistic, serializable bool
}{
	{"default", false, false},
	{"`Pessimistic()`", true, false},
	{"`Serializable()`", false, true},
	{"both options", true, true},
}

// documentedAnomalies returns the cells of the table in the manual, by the names of their row and column.
func documentedAnomalies(t *testing.T) map[[2]string]string {
	page, err := os.ReadFile("../../docs/guarantees.md")
	require.NoError(t, err)
	table := regexp.MustCompile(`(?m)^\| anomaly \|.*(\n\|.*)+`).Find(page)
	require.NotEmpty(t, table)
	rows := strings.Split(string(table), "\n")
	split := func(row string) []string { return strings.Split(strings.Trim(row, "| \r"), " | ") }
	header, cells := split(rows[0]), map[[2]string]string{}
	for _, row := range rows[2:] {
		fields := split(row)
		for i := 2; i < len(fields); i++ {
			cells[[2]string{fields[0], header[i]}] = strings.Trim(fields[i], "*")
		}
	}
	return cells
}

func TestAnomaliesAreAsDocumented(t *testing.T) {
	cells := documentedAnomalies(t)
	require.Len(t, cells, len(anomalies)*len(columns))
	for _, a := range anomalies {
		for _, c := range columns {
			t.Run(fmt.Sprint(a.name, "/", c.name), func(t *testing.T) {
				p := program{split: true, pessimistic: c.pessimistic}
				for _, o := range a.transactions {
					o.serializable = c.serializable
					p.tasks = append(p.tasks, task{ops: []op{o}})
				}
				outcomes, _ := exhaust(t, p, reduced.bounds)
				if !testing.Short() && len(p.tasks) == 2 {
					all, _ := exhaust(t, p, orders.bounds)
					require.Equal(t, all, outcomes, "Reduce changes the outcomes")
				}
				require.True(t, allCommitInSome(outcomes), "outcomes: %v", outcomes)
				found := "prevented"
				if a.isIn(outcomes) {
					found = "possible"
				}
				require.Equal(t, cells[[2]string{a.name, c.name}], found, "outcomes: %v", outcomes)
			})
		}
	}
}

func allCommitInSome(outcomes map[string]bool) bool {
	for o := range outcomes {
		if !strings.Contains(o, aborted) {
			return true
		}
	}
	return false
}

// A pattern that matched nothing would count as prevented.
func TestAnomaliesHappenWithoutTransactions(t *testing.T) {
	for _, a := range anomalies {
		p := program{raw: true}
		for _, o := range a.transactions {
			p.tasks = append(p.tasks, task{ops: o.body})
		}
		require.True(t, a.isIn(enumerate(p, budget{}, unlimited).outcomes), a.name)
	}
}
