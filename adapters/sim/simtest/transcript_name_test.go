package simtest

import (
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
)

// storeUnder saves a transcript for a test, and returns its path below dir.
func storeUnder(t *testing.T, dir, test string) string {
	t.Helper()
	path, err := transcriptFiles{dir, test}.store(&Transcript{})
	require.NoError(t, err)
	return filepath.ToSlash(strings.TrimPrefix(path, dir))
}

// requireTranscripts checks the paths below dir that a test replays.
func requireTranscripts(t *testing.T, dir, test string, want ...string) {
	t.Helper()
	paths, err := transcriptFiles{dir, test}.all()
	require.NoError(t, err)
	for i, path := range paths {
		paths[i] = filepath.ToSlash(strings.TrimPrefix(path, dir))
	}
	require.Equal(t, want, paths, test)
}

func TestTranscriptsHavePortableNames(t *testing.T) {
	dir := t.TempDir()
	for test, want := range map[string]string{
		"T/retry_(twice)/größe#01":     `/T/retry_\(twice\)/größe#01`,
		"T/user's_cart":                `/T/user_s_cart-\w{8}`,
		`T/user"s_cart`:                `/T/user_s_cart-\w{8}`,
		`T/<>:|?*\$%!;/fast`:           `/T/_{11}-\w{8}/fast`,
		"T/Aux.go/nul":                 `/T/Aux_go-\w{8}/nul-\w{8}`,
		"T/../.git/etc./fast":          `/T/__-\w{8}/_git-\w{8}/etc_-\w{8}/fast`,
		"T/GIT~1/a.LOG/b~0123abcd":     `/T/GIT~1-\w{8}/a_LOG-\w{8}/b~0123abcd-\w{8}`,
		"T//users/":                    `/T/_-\w{8}/users/_-\w{8}`,
		"T/" + strings.Repeat("長", 90): `/T/長{33}-\w{8}`,
	} {
		requireTranscripts(t, dir, test)
		path := storeUnder(t, dir, test)
		require.Regexp(t, "^"+want+`\.log$`, path)
		requireTranscripts(t, dir, test, path)
	}
}

func TestNamesThatDifferInCaseShareNoFile(t *testing.T) {
	for _, below := range []string{"", "/fast"} {
		dir := t.TempDir()
		upper := storeUnder(t, dir, "T/GET"+below)
		require.Equal(t, "/T/GET"+below+".log", upper)
		requireTranscripts(t, dir, "T/get"+below)
		lower := storeUnder(t, dir, "T/get"+below)
		require.Regexp(t, `^/T/get-\w{8}`+below+`\.log$`, lower)
		requireTranscripts(t, dir, "T/GET"+below, upper)
		requireTranscripts(t, dir, "T/get"+below, lower)

		require.NoError(t, os.Remove(dir+upper))
		require.NoError(t, os.RemoveAll(dir+"/T/GET"))
		requireTranscripts(t, dir, "T/get"+below, lower)
	}
}

func TestNamesThatResembleATranscriptShareNoFile(t *testing.T) {
	for _, tests := range [][2]string{{"T/a", "T/a.log/fast"}, {"T/a.log/fast", "T/a"}, {"T/a~0123abcd", "T/a"}} {
		dir := t.TempDir()
		first := storeUnder(t, dir, tests[0])
		requireTranscripts(t, dir, tests[1])
		requireTranscripts(t, dir, tests[1], storeUnder(t, dir, tests[1]))
		requireTranscripts(t, dir, tests[0], first)
	}
}

func TestTranscriptsUnderUnchangedNamesAreReplayed(t *testing.T) {
	for test, saved := range map[string]string{
		"T/user's_cart": "/T/user's_cart", "T/100%/fast": "/T/100%/fast", "T//users/1": "/T/users/1",
		"T/a.log/fast": "/T/a.log/fast",
	} {
		dir := t.TempDir()
		first, further := saved+".log", saved+"~0123abcd.log"
		require.NoError(t, new(Transcript).Write(dir+first))
		require.NoError(t, new(Transcript).Write(dir+further))
		requireTranscripts(t, dir, test, first, further)
		requireTranscripts(t, dir, "T/a")
		requireTranscripts(t, dir, test, storeUnder(t, dir, test), first, further)
	}
}

func TestPassingTestPassesUnderAnyName(t *testing.T) {
	t.Chdir(t.TempDir())
	require.NoError(t, os.MkdirAll(filepath.Join("testdata", "sim", t.Name()), 0o755))
	for _, name := range []string{
		"amount > balance", strings.Repeat("long ", 52), "who wins?/the first", strings.Repeat("a level of a path/", 250),
	} {
		t.Run(name, func(t *testing.T) { Run(t, sim.Config{}, func(*World, *app.Client) {}) })
	}
}

func TestDivergingReplayNamesTheOtherArchitecture(t *testing.T) {
	file := filepath.Join(t.TempDir(), "x.log")
	replay := func(architecture, message string) string {
		recorded := Transcript{Failure: Failure{Kind: "check", Text: "lost"}, architecture: architecture}
		require.NoError(t, recorded.Write(file))
		out := &fakeReporter{}
		newTestSession(t, out, sim.Config{}, settings{replay: file}, "", func(w *World, _ *app.Client) {
			if message != "" {
				w.Errorf("%s", message)
			}
		}).search()
		return out.logged.String()
	}
	note := "was recorded on other, and its failure does not repeat on " + runtime.GOARCH
	require.Contains(t, replay("other", ""), note)
	require.Contains(t, replay("other", "doubled"), note)
	require.Empty(t, replay("other", "lost"))
	require.Empty(t, replay(runtime.GOARCH, ""))
	require.Empty(t, replay("", ""))
}

func TestOnlyRunsWithTheOverlayRecordTheArchitecture(t *testing.T) {
	text := Try(t, sim.Config{}, 0, func(*World, *app.Client) {}).Transcript.String()
	require.Equal(t, hasOverlay, strings.Contains(text, "\narchitecture "+runtime.GOARCH+"\n"), text)
}
