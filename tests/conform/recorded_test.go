package conform_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/tests/conform"
)

// TestRecorded compares the simulator with the recorded responses of a real TiKV.
func TestRecorded(t *testing.T) {
	for _, folder := range conform.RecordedIn(".") {
		t.Run(folder.Path, func(t *testing.T) { play(t, folder.Path, folder.Raw) })
	}
}

func TestEveryScriptIsRecorded(t *testing.T) {
	scripts, err := filepath.Glob("testdata/*/*")
	require.NoError(t, err)
	require.NotEmpty(t, scripts)
	for _, script := range scripts {
		name := strings.TrimPrefix(filepath.ToSlash(script), "testdata/")
		_, err := os.Stat(filepath.Join("recorded", name))
		require.NoError(t, err, "%s: see recorded/README.md", name)
	}
}

func TestRecordHasTheTargetsVersionResponsesAndFields(t *testing.T) {
	s, err := read(t, "# Absent.\nget k=a ts=1\n----\none\n\nget k=a ts=1 as=g\n----\n\nawait g\n----\n")
	require.NoError(t, err)
	target, end, err := conform.SimulatedLike("8.5.7", false)
	require.NoError(t, err)
	defer end()
	file := filepath.Join(t.TempDir(), "record")
	require.NoError(t, s.RecordFields(target, file))
	text, err := os.ReadFile(file)
	require.NoError(t, err)
	const absent = "----\nnot found\n{NotFound=true}\n"
	require.Equal(t, "# Recorded on TiKV 8.5.7.\n\n# Absent.\nget k=a ts=1\n"+absent+
		"\nget k=a ts=1 as=g\n----\nsent\n\nawait g\n"+absent, string(text))
}

// TestRecordedFeed compares the simulator's change feed with that of a real TiKV.
func TestRecordedFeed(t *testing.T) {
	for name, keyspace := range map[string]bool{"v1": false, "keyspace": true} {
		scripts, err := conform.FeedScripts(".", keyspace)
		require.NoError(t, err)
		require.NotEmpty(t, scripts)
		for _, s := range scripts {
			t.Run(name+"/"+s.Name, func(t *testing.T) {
				target, end, err := conform.SimulatedFeed(keyspace)
				require.NoError(t, err)
				defer end()
				for _, w := range s.Play(target).Wrong {
					t.Error(w)
				}
			})
		}
	}
}
