package parity

// capabilities.tsv lists capabilities beyond everyday reads and writes that client-go has, or that its users ask for.
// Each has a status:
//
//	works     our_test names the tests that show it, as in ledger.tsv
//	partly    our_test shows the part that works, and the answer says what is missing
//	answered  tikvx lacks it; the answer says why, or what to use instead
//
// The answer is a place in clientgo/README.md or clientgo/client-go-names.md: "#" and the anchor of a heading, or a
// name in the first cell of a row.

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

const capabilitiesHeader = "capability\tstatus\tour_test\tanswer"

// answersIn returns the places of a page that a capability can name.
func answersIn(page string) map[string]bool {
	places := map[string]bool{}
	anchor := strings.NewReplacer(" ", "-", ",", "", "'", "")
	for line := range strings.Lines(page) {
		if strings.HasPrefix(line, "#") {
			places["#"+anchor.Replace(strings.ToLower(strings.Trim(line, "# \r\n")))] = true
		} else if cells := strings.Split(line, "|"); len(cells) > 2 && cells[0] == "" {
			for i, span := range strings.Split(cells[1], "`") {
				places[span] = places[span] || i%2 == 1
			}
		}
	}
	return places
}

// checkCapability returns an error message for a row of capabilities.tsv, or "" if the row is valid.
func checkCapability(r row, answers map[string]bool, checkName func(name string) string) string {
	status, tests, answer := r[1], r[2], r[3]
	switch {
	case !slices.Contains([]string{"works", "partly", "answered"}, status):
		return fmt.Sprintf("status %q", status)
	case !answers[answer]:
		return fmt.Sprintf("the migration pages have no heading or row %q", answer)
	case status == "answered" && tests != "":
		return "a capability with a test works, at least in part"
	case status == "answered":
		return ""
	}
	for name := range strings.SplitSeq(tests, "; ") {
		if why := checkName(name); why != "" {
			return why
		}
	}
	return ""
}

func TestEachCapabilityWorksOrHasItsAnswer(t *testing.T) {
	guide, err := os.ReadFile("../../clientgo/README.md")
	require.NoError(t, err)
	names, err := os.ReadFile("../../clientgo/client-go-names.md")
	require.NoError(t, err)
	answers := answersIn(string(guide) + string(names))
	seen, counts := map[string]bool{}, map[string]int{}
	for _, r := range readTable(t, "capabilities.tsv", capabilitiesHeader) {
		if why := checkCapability(r, answers, checkForm); why != "" {
			t.Errorf("%s: %s", r[0], why)
		}
		seen[r[0]] = true
		counts[r[1]]++
	}
	require.Len(t, seen, 75, "a capability keeps its row")
	t.Logf("capabilities: works=%d partly=%d answered=%d", counts["works"], counts["partly"], counts["answered"])
}

func TestCapabilityNeedsAnExistingTestAndAnswer(t *testing.T) {
	answers := answersIn("## PD, regions\n\n`Prose` | and `Bar` | too\n| `kv.Get`, `Put` | `tx.Get` |\n")
	checkName := func(name string) string {
		if name == "TestGet" {
			return ""
		}
		return name + " is missing"
	}
	for _, c := range []struct{ status, tests, answer, problem string }{
		{"works", "TestGet", "Put", ""},
		{"partly", "TestGet", "kv.Get", ""},
		{"answered", "", "#pd-regions", ""},
		{"works", "", "Put", " is missing"},
		{"partly", "TestGet; TestPut", "Put", "TestPut is missing"},
		{"answered", "TestGet", "Put", "at least in part"},
		{"waits", "", "Put", `status "waits"`},
		{"answered", "", "", "no heading or row"},
		{"answered", "", "#regions", "no heading or row"},
		{"answered", "", "tx.Get", "no heading or row"},
		{"answered", "", "Bar", "no heading or row"},
	} {
		got := checkCapability(row{"a capability", c.status, c.tests, c.answer}, answers, checkName)
		require.Equal(t, c.problem == "", got == "", "%v: %s", c, got)
		require.Contains(t, got, c.problem)
	}
}
