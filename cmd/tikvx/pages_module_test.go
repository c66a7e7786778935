//go:build unix

// The tests in this file follow the reader who saves the pages' Go files in one module. The paragraph before such a
// block names its path, such as likes/main.go. A block without imports is appended to its file.

package main

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
)

// readingOrder lists the pages that fill the reader's module.
var readingOrder = []string{"README.md", "docs/tutorial.md", "docs/testing.md", "docs/modelchecking.md"}

// runMain is a test that runs a package's program, so that one binary serves for the program and its tests.
const runMain = "package main\n\nimport \"testing\"\n\nfunc TestRun(*testing.T) { main() }\n"

// The programs of the selected pages work, and their tests pass, after the reader has saved the files of all pages.
func TestProgramsOfPages(t *testing.T) {
	t.Parallel()
	files, selected := readersFiles(t), regexp.MustCompile(*pagesToRun)
	for _, c := range []struct {
		page, name string
		// use runs the package's program. It is nil if there is none.
		use func(t *testing.T, folder string)
	}{
		{"README.md", "visits", useVisits},
		{"docs/tutorial.md", "likes", useLikes},
		{"docs/modelchecking.md", "seat", nil},
	} {
		if !selected.MatchString(c.page) {
			continue
		}
		t.Run(c.name, func(t *testing.T) {
			folder := buildPackage(t, files, c.name, c.use != nil)
			if c.use != nil {
				c.use(t, folder)
			}
			out := shell(t, folder, "", "./"+c.name+".test -test.v -test.short -test.skip ^TestRun$")
			require.Contains(t, out, "--- PASS: Test")
		})
	}
}

// readersFiles returns the texts of the module's files by their paths. It fails if a page overwrites a file.
func readersFiles(t *testing.T) map[string]string {
	pages, files := readPages(t), map[string]string{}
	for _, name := range readingOrder {
		i := slices.IndexFunc(pages, func(p page) bool { return p.name == name })
		for _, b := range pages[i].blocks {
			hasPackage := strings.Contains(b.text, "package main\n")
			switch {
			case b.source == "":
				require.False(t, hasPackage, "%s does not say where to save:\n%s", name, b.text)
			case strings.Contains(b.text, "import ("):
				require.NotContains(t, files, b.source, "%s overwrites a file", name)
				if !hasPackage {
					files[b.source] = "package main\n\n"
				}
				files[b.source] += b.text
			default:
				require.Contains(t, files, b.source, "%s adds to a missing file", name)
				files[b.source] += "\n" + b.text
			}
		}
	}
	return files
}

// buildPackage builds the test binary of one package, with addresses of the test's own, and returns its folder. The
// files are an overlay of this module, because a separate module would compile this whole module again.
func buildPackage(t *testing.T, files map[string]string, name string, isProgram bool) string {
	root, err := filepath.Abs(repository)
	require.NoError(t, err)
	folder, replacements := t.TempDir(), map[string]string{}
	addresses := strings.NewReplacer(documentedEndpoint, cluster(t, sim.Config{}), "127.0.0.1:8080", "127.0.0.1:0")
	save := func(file, text string) {
		replacements[filepath.Join(root, name, file)] = filepath.Join(folder, file)
		require.NoError(t, os.WriteFile(filepath.Join(folder, file), []byte(addresses.Replace(text)), 0o600))
	}
	for path, text := range files {
		if file, ok := strings.CutPrefix(path, name+"/"); ok {
			save(file, text)
		}
	}
	if isProgram {
		save("run_test.go", runMain)
	}
	overlay, err := json.Marshal(map[string]any{"Replace": replacements})
	require.NoError(t, err)
	overlayPath := filepath.Join(folder, "overlay.json")
	require.NoError(t, os.WriteFile(overlayPath, overlay, 0o600))
	shell(t, repository, "", "go test -vet=off -c -o "+folder+" -overlay "+overlayPath+" ./"+name)
	return folder
}

// useVisits checks that the README's program counts its runs.
func useVisits(t *testing.T, folder string) {
	for round := range 2 {
		out := shell(t, folder, "", "./visits.test -test.run ^TestRun$")
		require.Equal(t, fmt.Sprintf("visits: %d\nPASS\n", round+1), out)
	}
}

// useLikes checks that the tutorial's service announces its address, counts likes, and stops on SIGTERM.
func useLikes(t *testing.T, folder string) {
	cmd := shellCommand(t, folder, "", "./likes.test -test.run ^TestRun$ -test.timeout 1m")
	out, err := cmd.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, cmd.Start())
	defer func() {
		require.NoError(t, cmd.Process.Signal(syscall.SIGTERM))
		require.NoError(t, cmd.Wait())
	}()
	line, err := bufio.NewReader(out).ReadString('\n')
	require.NoError(t, err)
	address, isListening := strings.CutPrefix(strings.TrimSpace(line), "listening on ")
	require.True(t, isListening, line)
	var totals string
	for _, user := range []string{"ada", "bob", "ada"} {
		request, err := http.NewRequestWithContext(t.Context(), "PUT", "http://"+address+"/posts/1/likes/"+user, nil)
		require.NoError(t, err)
		response, err := http.DefaultClient.Do(request)
		require.NoError(t, err)
		body, err := io.ReadAll(response.Body)
		require.NoError(t, err)
		require.NoError(t, response.Body.Close())
		totals += string(body)
	}
	require.Equal(t, "1\n2\n2\n", totals)
}
