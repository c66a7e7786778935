package main

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestMissingLanguageIsLeftOutUnlessRequired(t *testing.T) {
	all := []language{{name: "Present"}, {name: "Absent", tools: [][]string{{"./no-such-tool", "--version"}}}}
	found, err := available(t.Context(), all, false)
	require.NoError(t, err)
	require.Len(t, found, 1)
	require.Equal(t, "Present", found[0].name)
	_, err = available(t.Context(), all, true)
	require.ErrorContains(t, err, "the tools of Absent are missing")
}

func TestWrongAnswersAndChecksAreCounted(t *testing.T) {
	r := parseOutput("a client's log\nwrong: get: got 1, want 2\r\nchecks=7\n")
	require.Equal(t, result{checks: 7, wrong: []string{"get: got 1, want 2"}}, r)
}
