package main

import (
	"bytes"
	"encoding/json"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/stretchr/testify/require"
)

func installed(t *testing.T) toolchain {
	tc, err := findToolchain(nil)
	require.NoError(t, err)
	return tc
}

func TestEditsMatchTheInstalledGoAndKeepItsLines(t *testing.T) {
	tc := installed(t)
	src := os.DirFS(filepath.Join(tc.GOROOT, "src"))
	files, err := derive(src)
	require.NoError(t, err)
	for name, text := range files {
		_, err := parser.ParseFile(token.NewFileSet(), name, text, parser.SkipObjectResolution)
		require.NoError(t, err)
		if original, err := fs.ReadFile(src, name); err == nil {
			require.Equal(t, bytes.Count(original, []byte("\n")), bytes.Count(text, []byte("\n")), name)
		}
	}
}

func TestEditMustMatchAllItsSites(t *testing.T) {
	const read, write = "func (fd *FD) Read() {\n", "func (fd *FD) Write() {\n"
	e := edit{"poll/*.go", 2, `\(fd \*FD\) \w+\(\) \{`, `$0 hook();`}
	apply := func(second string) error {
		return e.apply(fstest.MapFS{
			"poll/a.go": {Data: []byte(write)}, "poll/b.go": {Data: []byte(second)}, "poll/a_test.go": {Data: []byte(read)},
		}, map[string][]byte{})
	}
	require.NoError(t, apply(read))
	require.ErrorContains(t, apply("func (f *FD) Read() {\n"), "has 1 matches in poll/*.go, not 2")
	require.ErrorContains(t, apply(read+read), "has 3 matches in poll/*.go, not 2")
}

func TestUnknownVersionOfGoIsRejected(t *testing.T) {
	for version, known := range map[string]bool{
		"go1.27.0": true, "go1.27.99": true, "go1.27rc1": true, "go1.27.8-X:jsonv2": true,
		"go1.27.12 X:nodwarf5": true, "go1.27.2 (Red Hat 1.27.2-1.el9)": true, "go1.27-devel_0a1b2c3 Mon May 4": true,
		"devel go1.27-0a1b2c3 Mon May 5": true, "go1.27.1-go1.30": true,
		"go1.26.9": false, "go1.28.0": false, "go1.28rc1": false, "go1.28-devel_0a1b2c3": false, "go1.270": false,
		"go2.27.0": false, "devel +0a1b2c3": false, "": false,
	} {
		tc := toolchain{GOVERSION: version}
		t.Setenv(anyGo, "0")
		if err := tc.checkVersion(); known {
			require.NoError(t, err)
		} else {
			require.ErrorContains(t, err, "Go 1.27", version)
			require.ErrorContains(t, err, "SIMTEST_ANY_GO=1")
		}
		t.Setenv(anyGo, "1")
		require.NoError(t, tc.checkVersion())
	}
}

func TestGoThatAnEditDoesNotMatchRunsNothing(t *testing.T) {
	dir := t.TempDir()
	_, err := toolchain{GOROOT: dir, GOVERSION: "go1.99"}.command(cache(dir), nil, nil)
	require.ErrorContains(t, err, "go1.99: ")
	require.ErrorContains(t, err, "has 0 matches in runtime/")
	require.ErrorContains(t, err, supported)
	require.NoError(t, os.Remove(dir), "nothing was cached")
}

func TestToolchainInTheModuleCacheGetsAnotherPath(t *testing.T) {
	tc, dir := installed(t), t.TempDir()
	tc.GOMODCACHE = filepath.Dir(tc.GOROOT)
	cmd, err := tc.command(cache(dir), []string{"-C=app"}, []string{"-tags", "a", "./..."})
	require.NoError(t, err)
	root, err := cache(dir).link(tc.GOROOT)
	require.NoError(t, err)
	require.Contains(t, cmd.Env, "GOROOT="+root)
	overlay := strings.TrimPrefix(cmd.Args[3], "-overlay=")
	require.Equal(t, []string{"test", "-C=app", "-overlay=" + overlay, "-tags", "a", "./..."}, cmd.Args[1:])

	text, err := os.ReadFile(overlay)
	require.NoError(t, err)
	var index struct{ Replace map[string]string }
	require.NoError(t, json.Unmarshal(text, &index))
	require.FileExists(t, index.Replace[filepath.Join(root, "src", "runtime", "proc.go")])
}

func TestChdirStaysFirst(t *testing.T) {
	for args, want := range map[string]string{"": "", "-C": "-C", "-C a b": "-C a", "--C=a b": "--C=a", "C a": ""} {
		chdir, rest := cutChdir(strings.Fields(args))
		require.Equal(t, want, strings.Join(chdir, " "))
		require.Equal(t, strings.TrimSpace(args[len(want):]), strings.Join(rest, " "))
	}
}

func TestSecondOverlayIsRejected(t *testing.T) {
	_, err := toolchain{}.command("", nil, []string{".", "--overlay", "a.json"})
	require.ErrorContains(t, err, "only one overlay")
	_, err = toolchain{GOFLAGS: "-v -overlay=a.json"}.command("", nil, nil)
	require.ErrorContains(t, err, "only one overlay")
	require.False(t, hasOverlay([]string{"-tags", "overlay", "-args", "-overlay"}))
}

func TestCacheRewritesOnlyDamagedFiles(t *testing.T) {
	c := cache(t.TempDir())
	store := func() fs.FileInfo {
		path, err := c.store("a.go", []byte("whole"))
		require.NoError(t, err)
		info, err := os.Stat(path)
		require.NoError(t, err)
		return info
	}
	first := store()
	require.True(t, os.SameFile(first, store()))
	require.NoError(t, os.Truncate(filepath.Join(string(c), first.Name()), 1))
	require.Equal(t, first.Size(), store().Size())
}

func TestCoverageMustLeaveOutTheOverlay(t *testing.T) {
	tc, c := installed(t), cache(t.TempDir())
	files, err := derive(os.DirFS(filepath.Join(tc.GOROOT, "src")))
	require.NoError(t, err)
	for args, rejected := range map[string]bool{
		"-coverpkg=all": true, "--coverpkg std": true, "-coverpkg=./...,...": true, "-coverpkg=context/...": true,
		"-coverpkg=sync": true, "-coverpkg=math/...": true, "-coverpkg=./... -coverpkg=all": true,
		"-cover all": false, "-coverpkg=./...": false, "-coverpkg=strings,example.com/sync/...": false, "-coverpkg": false,
		"-coverpkg=all -coverpkg=./sync": false, "-coverpkg= all": false, ". -args -coverpkg=all": false,
	} {
		require.Equal(t, rejected, checkCoverage(strings.Fields(args), files) != nil, args)
	}
	tc.GOFLAGS = "-coverpkg=all"
	_, err = tc.command(c, nil, nil)
	require.ErrorContains(t, err, "-coverpkg=all: the standard library must be left out")
	_, err = tc.command(c, nil, []string{"-coverpkg=./..."})
	require.NoError(t, err)
}
