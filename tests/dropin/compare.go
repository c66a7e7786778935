package main

import (
	_ "embed"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// differencesTSV has a line for each known difference. Its columns are regular expressions for the label of the
// program's line, for client-go's result and for the module's, and then the reason.
//
//go:embed differences.tsv
var differencesTSV string

// difference is a line of differences.tsv, and how often it has occurred.
type difference struct {
	label, theirs, ours *regexp.Regexp
	seen                int
}

func knownDifferences() (known []*difference) {
	for line := range strings.Lines(differencesTSV) {
		columns := strings.Split(line, "\t")
		known = append(known, &difference{
			label:  regexp.MustCompile("^(" + columns[0] + ")$"),
			theirs: regexp.MustCompile("^(" + columns[1] + ")"), ours: regexp.MustCompile("^(" + columns[2] + ")"),
		})
	}
	return known
}

// compare returns the differences between two outputs, apart from the known ones, which it counts.
func compare(theirs, ours []string, known []*difference) (found []error) {
	if len(theirs) != len(ours) {
		found = append(found, fmt.Errorf("client-go has printed %d lines, the module %d", len(theirs), len(ours)))
	}
	for i := range min(len(theirs), len(ours)) {
		if !tolerated(theirs[i], ours[i], known) {
			found = append(found, fmt.Errorf("client-go:  %.400s\nthe module: %.400s", theirs[i], ours[i]))
		}
	}
	return found
}

// tolerated reports whether the module's output line is an acceptable replacement for client-go's. The module may
// return where client-go blocks. If client-go's call has succeeded, the module must make no change to the keys that
// client-go has not made, even if differences.tsv lists the line.
func tolerated(theirLine, ourLine string, known []*difference) bool {
	label, theirs, _ := strings.Cut(theirLine, ": ")
	ours, sameLabel := strings.CutPrefix(ourLine, label+": ")
	switch {
	case !sameLabel || moreDestructive(theirs, ours):
		return false
	case theirs == ours, theirs == "[blocks]":
		return true
	}
	for _, d := range known {
		if d.label.MatchString(label) && d.theirs.MatchString(theirs) && d.ours.MatchString(ours) {
			d.seen++
			return true
		}
	}
	return false
}

// moreDestructive reports whether client-go's write has succeeded, and the module's write has made a change that
// client-go's has not.
func moreDestructive(theirs, ours string) bool {
	allowed, succeeded := strings.CutPrefix(theirs, "[<nil>] changes")
	_, made, _ := strings.Cut(ours, "] changes")
	return succeeded && slices.ContainsFunc(strings.Fields(made), func(change string) bool {
		return !slices.Contains(strings.Fields(allowed), change)
	})
}
