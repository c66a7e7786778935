package conform_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/tests/conform"
)

func read(t *testing.T, text string) (*conform.Script, error) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "script")
	require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
	return conform.Read(path)
}

func TestDeviationFromScriptFails(t *testing.T) {
	for name, c := range map[string]struct{ script, wrong string }{
		"another answer":     {"get k=a ts=1\n----\none\n", "answer\nnot found"},
		"an unknown command": {"fetch k=a\n----\none\n", "no such command"},
		"a bad argument":     {"get k=a ts=x\n----\none\n", "timestamp"},
		"a bad number":       {"scan limit=x ts=1\n----\none\n", "limit"},
		"a bad mutation":     {"prewrite start=1 primary=a\nbreak a\n----\nok\n", "mutation"},
		"never awaited":      {"get k=a ts=1 as=g\n----\nsent\n", "not awaited"},
		"nothing to await":   {"await g\n----\nnot found\n", "nothing to await"},
		"another field":      {"get k=a ts=1\n----\nnot found\n{}\n", "reply\n{NotFound=true}"},
	} {
		t.Run(name, func(t *testing.T) {
			s, err := read(t, c.script)
			require.NoError(t, err)
			target, end, err := conform.Simulated(false)
			require.NoError(t, err)
			defer end()
			played := s.Play(target)
			require.Len(t, played.Wrong, 1)
			require.Contains(t, played.Wrong[0], c.wrong)
		})
	}
}

// TestWrongHeaderReturnsRegionError checks that wrong= makes the region error the response, and that an unknown value
// of wrong= is an error.
func TestWrongHeaderReturnsRegionError(t *testing.T) {
	s, err := read(t, `get k=a ts=1 wrong=old
----
region error: epoch not match

get k=a ts=1 wrong=where
----
one
`)
	require.NoError(t, err)
	target, end, err := conform.Simulated(false)
	require.NoError(t, err)
	defer end()
	played := s.Play(target)
	require.Equal(t, 1, played.Commands)
	require.Len(t, played.Wrong, 1)
	require.Contains(t, played.Wrong[0], "mistake")
}

func TestMalformedScriptIsRejected(t *testing.T) {
	for text, wrong := range map[string]string{
		"get k=a ts=1\n":   "without its answer",
		"get k=(a\n----\n": "",
	} {
		_, err := read(t, text)
		require.ErrorContains(t, err, wrong, text)
	}
	_, err := conform.Scripts("testdata/nowhere")
	require.Error(t, err)
}
