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

	"github.com/tikvx/tikvx/tests/tools/manual"
)

var (
	// sourcePatterns match the Go files that documentation pages may quote.
	sourcePatterns = []string{
		"example*_test.go", "app/example*_test.go", "adapters/*/example_test.go", "adapters/sim/*/example*_test.go",
		"examples/*/*.go", "tests/scenarios/*_test.go", "app/*/example*_test.go", "clientgo/example_test.go",
	}
	goBlock = regexp.MustCompile("(?s)```go\n(.*?)```")
	// notRunMarker matches the comment that excludes a block from the tests in cmd/tikvx/pages_test.go.
	notRunMarker = regexp.MustCompile(`(?m)^ *<!-- not run: (.+) -->$`)
)

// source is a Go file with its indentation removed.
type source struct {
	name, text string
	// unrun lists the examples that go test compiles but does not run, because they have no "Output:" comment.
	unrun []unrunExample
}

// unrunExample is the name and line range of an example that go test does not run.
type unrunExample struct {
	name        string
	first, last int
}

// checkCodeBlocks checks that each Go code block in the pages appears line by line in a source file, outside examples
// that are not run. It returns the packages of this module, other than the root, that contain the blocks.
func checkCodeBlocks(root string) (packages []string, err error) {
	files := os.DirFS(root)
	var sources []source
	err = forEachFile(files, sourcePatterns, func(name, text string) error {
		s, err := parseSource(name, text)
		sources = append(sources, s)
		return err
	})
	if err != nil {
		return nil, err
	}
	err = forEachPage(files, func(page, text string) error {
		var problems []error
		for _, block := range goBlock.FindAllStringSubmatch(text, -1) {
			file, err := findBlock(strings.TrimSpace(unindent(block[1])), sources)
			if err != nil {
				problems = append(problems, fmt.Errorf("%s: %w:\n%s", page, err, block[1]))
			} else if folder := path.Dir(file); folder != "." && !inOtherModule(files, folder) {
				packages = append(packages, "./"+folder)
			}
		}
		return errors.Join(problems...)
	})
	slices.Sort(packages)
	return slices.Compact(packages), err
}

// inOtherModule reports whether a folder belongs to a module other than the root's. Its code runs in other targets,
// such as "make clients".
func inOtherModule(files fs.FS, folder string) bool {
	for ; folder != "."; folder = path.Dir(folder) {
		if _, err := fs.Stat(files, path.Join(folder, "go.mod")); err == nil {
			return true
		}
	}
	return false
}

// listNotRun returns the number of pages, and the position and reason of each block that is marked as not run.
func listNotRun(files fs.FS) (pages int, blocks []string, err error) {
	err = forEachPage(files, func(page, text string) error {
		pages++
		for _, at := range notRunMarker.FindAllStringSubmatchIndex(text, -1) {
			line := 1 + strings.Count(text[:at[0]], "\n")
			blocks = append(blocks, fmt.Sprintf("%s:%d: %s", page, line, text[at[2]:at[3]]))
		}
		return nil
	})
	return pages, blocks, err
}

// forEachPage calls f for each page of the documentation, and returns all errors.
func forEachPage(files fs.FS, f func(name, text string) error) error {
	pages, err := manual.Pages(files)
	if err != nil {
		return err
	}
	return forEachFile(files, pages, f)
}

// forEachFile calls f for each file that matches a pattern, and returns all errors.
func forEachFile(files fs.FS, patterns []string, f func(name, text string) error) error {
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

// findBlock returns the first source file that contains block outside examples that are not run.
func findBlock(block string, sources []source) (string, error) {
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

// unindent removes leading and trailing white space from each line. It keeps the number of lines.
func unindent(text string) string {
	lines := strings.Split(text, "\n")
	for i := range lines {
		lines[i] = strings.TrimSpace(lines[i])
	}
	return strings.Join(lines, "\n")
}
