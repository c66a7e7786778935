package arch

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

// goList runs go list with args and returns the listed packages.
func goList(dir string, args ...string) (graph, error) {
	const fields = "-json=ImportPath,Dir,Standard,Module,Imports,Export," +
		"GoFiles,CgoFiles,TestGoFiles,XTestGoFiles,IgnoredGoFiles"
	cmd := exec.Command("go", append([]string{"list", "-e", fields}, args...)...)
	cmd.Dir = dir
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("go list: %w: %s", err, stderr.Bytes())
	}
	g := graph{}
	for d := json.NewDecoder(bytes.NewReader(out)); ; {
		n := new(node)
		switch err := d.Decode(n); {
		case errors.Is(err, io.EOF):
			return g, nil
		case err != nil:
			return nil, err
		}
		g[n.ImportPath] = n
	}
}

// exportData maps each import path to the file with its export data.
func exportData(dir string, importPaths []string) (map[string]string, error) {
	g, err := goList(dir, append([]string{"-export"}, importPaths...)...)
	if err != nil {
		return nil, err
	}
	exports := map[string]string{}
	for path, n := range g {
		exports[path] = n.Export
	}
	return exports, nil
}

// foreignImports returns the paths that the non-test files of pkgs import from outside pkgs.
func foreignImports(pkgs map[string]*pkg) []string {
	set := map[string]bool{}
	for _, p := range pkgs {
		for _, f := range p.files {
			for _, spec := range f.ast.Imports {
				path := strings.Trim(spec.Path.Value, "\"`")
				if own, ok := ownPath(path); (!ok || pkgs[own] == nil) && path != "unsafe" {
					set[path] = true
				}
			}
		}
	}
	return slices.Sorted(maps.Keys(set))
}

// readTree reads every Go file below top, except in the directories that skipDir names. This process reads the files
// itself, so that Go's test cache tracks them as inputs.
func readTree(top string) (map[string][]byte, error) {
	sources := map[string][]byte{}
	return sources, filepath.WalkDir(top, func(name string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		rel, err := filepath.Rel(top, name)
		if err != nil {
			return err
		}
		if d.IsDir() {
			if skipDir(d.Name()) && rel != "." {
				return filepath.SkipDir
			}
			return nil
		}
		if strings.HasSuffix(name, ".go") {
			sources[filepath.ToSlash(rel)], err = os.ReadFile(name)
		}
		return err
	})
}

func skipDir(dir string) bool {
	return dir == "testdata" || dir == "out" || dir == "bin" || strings.HasPrefix(dir, ".")
}

// splitSources separates the files that `go list` assigns to the module's packages from the remaining files. The
// remaining files belong to nested modules or are excluded by a build constraint.
func splitSources(top string, g graph, sources map[string][]byte) (in, others map[string][]byte) {
	in, others = map[string][]byte{}, maps.Clone(sources)
	for path, n := range g {
		own, ok := ownPath(path)
		if !ok {
			continue
		}
		for _, name := range slices.Concat(n.GoFiles, n.CgoFiles, n.TestGoFiles, n.XTestGoFiles) {
			rel := filepath.ToSlash(filepath.Join(own, name))
			in[rel] = sources[rel]
			delete(others, rel)
		}
	}
	return in, others
}
