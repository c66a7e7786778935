// Package parity maps each test of client-go to the tests of this project that cover the same behaviour.
//
// upstream.tsv lists every test and benchmark of client-go at bc42b92c (December 2026) with the behaviour that it
// verifies, and the tests that were removed after August 2026. A behaviour that begins with "by its name: " only spells
// out the test's name. ledger.tsv has the same rows in the same order, and gives each a status:
//
//	tested    our_test names the tests of the behaviour. note is empty, or begins with "differs: " (a deliberate
//	          difference), "rest n/a: " or "rest declined: " (the note of that status, for a part of the test)
//	n/a       the test is a suite runner, checks client-go's internals, or covers a feature that client-go has
//	          deprecated or removed; note says which
//	declined  tikvx deliberately lacks the feature; note gives the reason, then "; instead: " and the alternative
//
// No row may wait for a missing feature: the feature is either built and tested, or declined.
//
// Several names are separated by "; ". A name is one of
//
//	./folder.TestName                        a test, fuzz target, example or benchmark
//	./folder.TestName/a case                 a subtest by the name that it has in the source
//	./folder.TestName/script#Opening words   a conversation of a script, by the first words of the comment above it
//
// The tests of this package check that no row is missing, added or duplicated. "make lists" checks that every named
// test exists. A reference to a test that runs scripts must name a conversation, because such a test covers many
// behaviours.
package parity

import (
	"fmt"
	"slices"
	"strings"
)

// Headers of the two tables.
const (
	upstreamHeader = "file\tname\ttag\tbehaviour"
	ledgerHeader   = "file\tname\ttag\tour_test\tstatus\tnote"
)

// row holds the columns of one line of a table.
type row []string

// id identifies a row in both tables by its file, name and tag.
func (r row) id() string { return strings.Join(r[:3], " ") }

// names returns the test references of a ledger row.
func (r row) names() []string { return strings.Split(r[3], "; ") }

// parseTable splits a table into rows and checks that each has as many columns as the header.
func parseTable(text, header string) ([]row, error) {
	lines := strings.Split(strings.TrimSuffix(text, "\n"), "\n")
	if lines[0] != header {
		return nil, fmt.Errorf("header is %q, not %q", lines[0], header)
	}
	var rows []row
	for i, line := range lines[1:] {
		r := row(strings.Split(line, "\t"))
		if want := strings.Count(header, "\t") + 1; len(r) != want {
			return nil, fmt.Errorf("line %d has %d columns, not %d", i+2, len(r), want)
		}
		rows = append(rows, r)
	}
	return rows, nil
}

// checkLedger returns a sorted list of the ledger's errors. checkName returns an error message for a test reference, or
// "" if it is valid.
func checkLedger(upstream, ledger []row, checkName func(name string) string) []string {
	var problems []string
	seen := map[string]int{}
	for _, r := range ledger {
		seen[r.id()]++
		if why := checkRow(r, checkName); why != "" {
			problems = append(problems, r.id()+": "+why)
		}
	}
	for i, r := range upstream {
		switch n := seen[r.id()]; {
		case n != 1:
			problems = append(problems, fmt.Sprintf("%s: %d rows, not 1", r.id(), n))
		case len(ledger) > i && ledger[i].id() != r.id():
			problems = append(problems, r.id()+": not in upstream's order")
		}
		delete(seen, r.id())
	}
	for id := range seen {
		problems = append(problems, id+": no such test upstream")
	}
	slices.Sort(problems)
	return problems
}

// waitingRow is the error message for a row that waits for a missing feature, wholly or in part.
const waitingRow = "no row may wait: build and test the feature, or decline it"

// checkRow returns an error message for a ledger row, or "" if the row is valid.
func checkRow(r row, checkName func(name string) string) string {
	status, note := r[4], r[5]
	switch status {
	case "tested":
		return checkTestedRow(r, checkName)
	case "n/a":
		if r[3] != "" || note == "" {
			return "n/a needs a reason and no test"
		}
	case "declined":
		if r[3] != "" || !namesAlternative(note) {
			return "declined needs a reason, an alternative and no test"
		}
	case "waits":
		return waitingRow
	default:
		return fmt.Sprintf("status %q", status)
	}
	return ""
}

func checkTestedRow(r row, checkName func(name string) string) string {
	names := r.names()
	for i, name := range names {
		if slices.Contains(names[:i], name) {
			return name + " is named twice"
		}
		if why := checkName(name); why != "" {
			return why
		}
	}
	benchmark := func(name string) bool { return strings.Contains(name, ".Benchmark") }
	if strings.HasPrefix(r[1], "Benchmark") != slices.ContainsFunc(names, benchmark) {
		return "a benchmark is answered by a benchmark, and a test is not"
	}
	kind, text, _ := strings.Cut(r[5], ": ")
	switch {
	case r[5] == "", (kind == "differs" || kind == "rest n/a") && text != "":
		return ""
	case kind == "rest declined" && namesAlternative(text):
		return ""
	case kind == "rest waits":
		return waitingRow
	}
	return fmt.Sprintf("note %q", r[5])
}

// namesAlternative reports whether the note of a declined feature has a reason and an alternative.
func namesAlternative(note string) bool {
	reason, alternative, _ := strings.Cut(note, "; instead: ")
	return strings.TrimSpace(reason) != "" && strings.TrimSpace(alternative) != ""
}

// summary returns one line with the ledger's row counts by status.
func summary(ledger []row) string {
	var differ, partly int
	count, ours := map[string]int{}, map[string]bool{}
	for _, r := range ledger {
		count[r[4]]++
		if r[4] != "tested" {
			continue
		}
		for _, name := range r.names() {
			ours[name] = true
		}
		switch kind, _, _ := strings.Cut(r[5], ": "); kind {
		case "differs":
			differ++
		case "rest n/a", "rest declined":
			partly++
		}
	}
	return fmt.Sprintf("parity: rows=%d tested=%d (differs=%d partly=%d ours=%d) n/a=%d declined=%d waits=%d",
		len(ledger), count["tested"], differ, partly, len(ours), count["n/a"], count["declined"], count["waits"])
}
