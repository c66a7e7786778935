package main

import (
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestNoListedDifferenceIsMoreDestructive(t *testing.T) {
	anything := regexp.MustCompile("")
	known := []*difference{{label: regexp.MustCompile("^listed$"), theirs: anything, ours: anything}}
	for _, c := range []struct {
		theirs, ours string
		want         bool
	}{
		{"listed: [<nil>] changes", "listed: [<nil>] changes -a", false},
		{"listed: [<nil>] changes -a", "listed: [error] changes -a -b", false},
		{"listed: [<nil>] changes -a -b", "listed: [error] changes -a", true},
		{"listed: [error] changes", "listed: [<nil>] changes -a", true},
		{"other: [error] changes", "other: [<nil>] changes -a", false},
		{"other: [returns]", "other: [blocks]", false},
		{"other: [blocks]", "other: [returns]", true},
		{"other: [blocks]", "another: [blocks]", false},
	} {
		require.Equal(t, c.want, tolerated(c.theirs, c.ours, known), c)
	}
	require.NotEmpty(t, knownDifferences())
}
