package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

// listedPackage is a package as `go list` reports it. A package's test variant has a separate name, "a [a.test]".
type listedPackage struct {
	ImportPath, Dir string
	GoFiles         []string
	// ImportMap maps an import path to the package's name in the list, where the two differ.
	ImportMap map[string]string
	Module    *struct{ Main bool }
	Error     *struct{ Err string }
}

// check type-checks the matching packages for one platform and returns the distinct errors.
func check(files *source, platform string, patterns []string) ([]string, error) {
	system, processor, ok := strings.Cut(platform, "/")
	sizes := types.SizesFor("gc", processor)
	if !ok || sizes == nil {
		return nil, errors.New("a platform is GOOS/GOARCH")
	}
	packages, err := list(system, processor, patterns)
	if err != nil {
		return nil, err
	}
	var texts []string
	report := func(text string) {
		if !slices.Contains(texts, text) {
			texts = append(texts, text)
		}
	}
	known := map[string]*types.Package{"unsafe": types.Unsafe}
	for _, p := range packages {
		if p.Error != nil {
			report(p.Error.Err)
		}
		if p.ImportPath == "unsafe" || strings.HasSuffix(p.ImportPath, ".test") {
			continue // A ".test" package is the generated test main.
		}
		parsed, err := files.parse(p)
		if err != nil {
			return nil, err
		}
		config := types.Config{
			Importer: imports{p.ImportMap, known}, Sizes: sizes, Error: func(err error) { report(err.Error()) },
			IgnoreFuncBodies: p.Module == nil || !p.Module.Main, // Only the declarations of dependencies are checked.
		}
		path, _, _ := strings.Cut(p.ImportPath, " ")
		// config.Error has already reported every error.
		known[p.ImportPath], _ = config.Check(path, files.set, parsed, nil)
	}
	return texts, nil
}

// list returns the matching packages, their tests and all dependencies, in dependency order.
func list(system, processor string, patterns []string) ([]*listedPackage, error) {
	const fields = "-json=ImportPath,Dir,GoFiles,ImportMap,Module,Error"
	cmd := exec.Command("go", append([]string{"list", "-e", "-deps", "-test", fields}, patterns...)...)
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0", "GOOS="+system, "GOARCH="+processor)
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("go list: %w: %s", err, stderr.Bytes())
	}
	var packages []*listedPackage
	for d := json.NewDecoder(bytes.NewReader(out)); ; {
		p := new(listedPackage)
		switch err := d.Decode(p); {
		case errors.Is(err, io.EOF):
			return packages, nil
		case err != nil:
			return nil, err
		}
		packages = append(packages, p)
	}
}

// imports resolves one package's imports to packages that have already been checked.
type imports struct {
	names map[string]string
	known map[string]*types.Package
}

// Import implements [types.Importer].
func (i imports) Import(path string) (*types.Package, error) {
	name := path
	if mapped := i.names[path]; mapped != "" {
		name = mapped
	}
	if p := i.known[name]; p != nil {
		return p, nil
	}
	return nil, fmt.Errorf("package %s is missing", path)
}

// source caches parsed files, because the platforms share most of them.
type source struct {
	set    *token.FileSet
	parsed map[string]*ast.File
}

func newSource() *source { return &source{set: token.NewFileSet(), parsed: map[string]*ast.File{}} }

func (s *source) parse(p *listedPackage) ([]*ast.File, error) {
	files := make([]*ast.File, len(p.GoFiles))
	for i, name := range p.GoFiles {
		path := filepath.Join(p.Dir, name)
		if s.parsed[path] == nil {
			file, err := parser.ParseFile(s.set, path, nil, parser.SkipObjectResolution)
			if err != nil {
				return nil, err
			}
			s.parsed[path] = file
		}
		files[i] = s.parsed[path]
	}
	return files, nil
}
