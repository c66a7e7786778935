package main

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestRootPageIsComplete(t *testing.T) {
	files, err := rendered("../../..")
	require.NoError(t, err)
	for _, f := range files {
		require.True(t, f.before == f.after, "%s: run go run ./tests/tools/rootpage", f.name)
	}
}
