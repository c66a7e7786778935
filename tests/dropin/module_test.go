package main

import (
	"os"
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"
)

// The go command copies the root's LICENSE into the archive of a nested module, but not its NOTICE.
func TestModuleHasTheNotice(t *testing.T) {
	want, err := os.ReadFile("../../NOTICE")
	require.NoError(t, err)
	got, err := os.ReadFile("../../clientgo/NOTICE")
	require.NoError(t, err)
	require.Equal(t, string(want), string(got))
}

// The manual's replace lines must select the versions that tikvx requires.
func TestManualPinsOurVersions(t *testing.T) {
	page, err := os.ReadFile("../../clientgo/README.md")
	require.NoError(t, err)
	goMod, err := os.ReadFile("../../go.mod")
	require.NoError(t, err)
	pins := regexp.MustCompile(`(?m)^replace \S+ => (\S+ v0\.0\.0-\S+)$`).FindAllStringSubmatch(string(page), -1)
	require.Len(t, pins, 2)
	for _, pin := range pins {
		require.Contains(t, string(goMod), pin[1])
	}
}
