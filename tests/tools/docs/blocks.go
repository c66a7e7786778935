package main

import (
	"errors"
	"fmt"
	"go/ast"
	"go/doc"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
)

var (
	pagePatterns = []string{"README.md", "docs/*.md", "docs/*/*.md"}
	// sourcePatterns are the files from which pages may show code.
	sourcePatterns = []string{
		"example*_test.go", "adapters/*/example_test.go", "adapters/sim/*/example_test.go",
		"examples/*/*.go", "tests/guarantees/*.go",
	}
	goBlock = regexp.MustCompile("(?s)```go\n(.*?)```")
)

// source is a Go file, without indentation.
type source struct {
	name, text string
	// unrun are its examples that go test compiles and does not run, since they have no comment "Output:".
	unrun []unrunExample
}

// unrunExample is an example with its first and last line.
type unrunExample struct {
	name        string
	first, last int
}

// blocks checks that each block of Go code in the pages stands in a source, line by line, and outside of examples that
// are not run. It returns the packages below the root that blocks come from.
func blocks(root string) (packages []string, err error) {
	files := os.DirFS(root)
	var sources []source
	err = each(files, sourcePatterns, func(name, text string) error {
		s, err := parseSource(name, text)
		sources = append(sources, s)
		return err
	})
	if err != nil {
		return nil, err
	}
	err = each(files, pagePatterns, func(page, text string) error {
		var problems []error
		for _, block := range goBlock.FindAllStringSubmatch(text, -1) {
			file, err := origin(strings.TrimSpace(unindent(block[1])), sources)
			if err != nil {
				problems = append(problems, fmt.Errorf("%s: %w:\n%s", page, err, block[1]))
			} else if folder := path.Dir(file); folder != "." {
				packages = append(packages, "./"+folder)
			}
		}
		return errors.Join(problems...)
	})
	slices.Sort(packages)
	return slices.Compact(packages), err
}

// each calls f for the files that match the patterns, and returns all errors.
func each(files fs.FS, patterns []string, f func(name, text string) error) error {
	var problems []error
	for _, pattern := range patterns {
		names, err := fs.Glob(files, pattern)
		problems = append(problems, err)
		for _, name := range names {
			text, err := fs.ReadFile(files, name)
			if err == nil {
				err = f(name, string(text))
			}
			problems = append(problems, err)
		}
	}
	return errors.Join(problems...)
}

func parseSource(name, text string) (source, error) {
	positions := token.NewFileSet()
	tree, err := parser.ParseFile(positions, name, text, parser.ParseComments)
	if err != nil {
		return source{}, err
	}
	run := map[string]bool{}
	for _, e := range doc.Examples(tree) {
		run["Example"+e.Name] = e.Output != "" || e.EmptyOutput
	}
	s := source{name: name, text: unindent(text)}
	for _, decl := range tree.Decls {
		if f, ok := decl.(*ast.FuncDecl); ok && strings.HasPrefix(f.Name.Name, "Example") && !run[f.Name.Name] {
			first, last := positions.Position(f.Pos()).Line, positions.Position(f.End()).Line
			s.unrun = append(s.unrun, unrunExample{f.Name.Name, first, last})
		}
	}
	return s, nil
}

// origin returns the first file that has a block outside of examples that are not run.
func origin(block string, sources []source) (string, error) {
	problem := errors.New("in no example or test")
	pattern := regexp.MustCompile(regexp.QuoteMeta(block))
	for _, s := range sources {
		for _, at := range pattern.FindAllStringIndex(s.text, -1) {
			first := 1 + strings.Count(s.text[:at[0]], "\n")
			last := first + strings.Count(block, "\n")
			i := slices.IndexFunc(s.unrun, func(e unrunExample) bool { return e.first <= last && first <= e.last })
			if i < 0 {
				return s.name, nil
			}
			problem = fmt.Errorf(`%s in %s is not run, since it has no "// Output:"`, s.unrun[i].name, s.name)
		}
	}
	return "", problem
}

// unindent removes the space around each line, and keeps the number of lines.
func unindent(text string) string {
	lines := strings.Split(text, "\n")
	for i := range lines {
		lines[i] = strings.TrimSpace(lines[i])
	}
	return strings.Join(lines, "\n")
}
