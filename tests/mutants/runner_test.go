//go:build unix

package main

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// scriptedTree returns a tree whose programs pass without a mutant, and run a shell script for the mutant "m".
func scriptedTree(t *testing.T, script string) *tree {
	t.Helper()
	tr := &tree{root: t.TempDir(), combined: &combined{numbers: map[string]int{"m": 1}}}
	p := &program{tree: tr, binary: filepath.Join(tr.root, "program")}
	tr.programs = map[string]*program{"tests/mutants/hunt": p, "pkg" + testProgram: p}
	require.NoError(t, os.WriteFile(p.binary, []byte("#!/bin/sh\n[ $"+mutantEnv+" = 0 ] && exit\n"+script), 0o755))
	return tr
}

func TestCrashKillsMutantButSignalDoesNot(t *testing.T) {
	for script, killed := range map[string]bool{
		"echo 'fatal error: stack overflow'; exit 2":         true,
		"echo 'SIGQUIT: quit'; exit 2":                       false,
		"echo 'fatal error: runtime: out of memory'; exit 2": false,
		"echo 'fatal error: newosproc'; exit 2":              false,
		"kill -9 $$":                                         false,
	} {
		rn := runner{tree: scriptedTree(t, script)}
		r := rn.test(t.Context(), &entry{name: "m", kills: []string{bySeeds}})
		require.Equal(t, killed, r.by.killer != "", script)
		require.Equal(t, killed, r.err == nil, script)
	}
}

func TestTimeoutKillsMutantOnlyIfBaselineIsQuick(t *testing.T) {
	for killer, script := range map[string]string{
		bySeeds:     "echo 'killed seed=3 in watch by: the run does not end'; exit 1",
		"pkg TestX": "echo 'panic: test timed out after 1m0s'; exit 2",
	} {
		rn := runner{tree: scriptedTree(t, script)}
		r := rn.test(t.Context(), &entry{name: "m", kills: []string{killer}})
		require.NoError(t, r.err)
		require.Equal(t, killer, r.by.killer)
		require.Positive(t, r.exceeded)
		r.exceeded = time.Microsecond
		require.ErrorContains(t, rn.tree.confirmHang(t.Context(), r.verdict), "without the mutant")

		require.NoError(t, os.WriteFile(rn.tree.programs["tests/mutants/hunt"].binary, []byte("#!/bin/sh\n"+script), 0o755))
		r.exceeded = time.Minute
		require.ErrorContains(t, rn.tree.confirmHang(t.Context(), r.verdict), "fails without the mutant")
	}
}
