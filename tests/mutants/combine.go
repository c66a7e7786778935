package main

import (
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"path"
	"slices"
	"strings"
)

// combined is a source tree that contains many mutants. An environment variable selects one at run time, so the code is
// compiled and linked once instead of once per mutant.
//
// Each mutated function begins with its mutated body, guarded by a condition. A mutant may therefore change only
// function bodies.
type combined struct {
	// files maps paths in the tree to their contents, for the changed files and the file that is added to each package.
	files map[string]string
	// numbers maps each mutant's name to the number that selects it.
	numbers map[string]int
}

// mutantEnv is the environment variable that selects a mutant. mutantVar is the Go variable that holds its number.
const (
	mutantEnv = "TIKVX_MUTANT"
	mutantVar = "activeMutant"
)

// selectorFile is the template of the file that is added to each mutated package.
const selectorFile = `package %s

import (
	"os"
	"strconv"
)

var ` + mutantVar + `, _ = strconv.Atoi(os.Getenv("` + mutantEnv + `"))
`

// combine applies all mutants of list to the files that read returns.
func combine(list []*entry, read func(string) ([]byte, error)) (*combined, error) {
	f := &combined{files: map[string]string{}, numbers: map[string]int{}}
	bodies := map[string][]body{}
	for i, e := range list {
		changed, err := e.apply(read)
		if err != nil {
			return nil, err
		}
		f.numbers[e.name] = i + 1
		for name, text := range changed {
			before, err := read(name)
			if err != nil {
				return nil, err
			}
			some, err := changedBodies(string(before), text)
			if err != nil {
				return nil, fmt.Errorf("%s (%s): %s: %w", e.name, e.line, name, err)
			}
			for _, b := range some {
				b.mutant = i + 1
				bodies[name] = append(bodies[name], b)
			}
		}
	}
	for name, list := range bodies {
		text, err := read(name)
		if err != nil {
			return nil, err
		}
		f.files[name] = insert(string(text), list)
		f.files[path.Join(path.Dir(name), "activemutant.go")] = fmt.Sprintf(selectorFile, list[0].pkg)
	}
	return f, nil
}

// body is a mutated function body.
type body struct {
	mutant int
	pkg    string
	// at is the offset just after the opening brace of the original body.
	at   int
	text string
}

// changedBodies returns the function bodies that differ between two versions of a file.
func changedBodies(before, after string) ([]body, error) {
	old, err := parseFunctions(before)
	if err != nil {
		return nil, err
	}
	changed, err := parseFunctions(after)
	if err != nil {
		return nil, err
	}
	if old.skeleton != changed.skeleton {
		return nil, errors.New("it changes more than bodies of functions")
	}
	var list []body
	for i, fn := range changed.list {
		was := old.list[i]
		if was.text == fn.text {
			continue
		}
		if fn.hasLabels {
			return nil, errors.New("labels cannot be there twice")
		}
		if !fn.hasResults {
			fn.text += "\nreturn\n"
		}
		list = append(list, body{pkg: old.pkg, at: was.at, text: fn.text})
	}
	if list == nil {
		return nil, errors.New("it changes nothing")
	}
	return list, nil
}

// insert inserts each mutated body at the start of the original body.
func insert(text string, list []body) string {
	slices.SortFunc(list, func(a, b body) int { return b.at - a.at })
	for _, b := range list {
		text = fmt.Sprintf("%s\nif %s == %d {%s\n}\n%s", text[:b.at], mutantVar, b.mutant, b.text, text[b.at:])
	}
	return text
}

// functions lists the functions of a file. skeleton is the file's text without their bodies.
type functions struct {
	pkg, skeleton string
	list          []function
}

type function struct {
	at                    int
	text                  string
	hasResults, hasLabels bool
}

func parseFunctions(text string) (*functions, error) {
	fset := token.NewFileSet()
	file, err := parser.ParseFile(fset, "", text, parser.SkipObjectResolution)
	if err != nil {
		return nil, err
	}
	f := &functions{pkg: file.Name.Name}
	var rest strings.Builder
	last := 0
	for _, decl := range file.Decls {
		fn, ok := decl.(*ast.FuncDecl)
		if !ok || fn.Body == nil {
			continue
		}
		from, to := fset.Position(fn.Body.Lbrace).Offset+1, fset.Position(fn.Body.Rbrace).Offset
		rest.WriteString(text[last:from])
		last = to
		labels := false
		ast.Inspect(fn.Body, func(n ast.Node) bool {
			_, label := n.(*ast.LabeledStmt)
			labels = labels || label
			return true
		})
		f.list = append(f.list, function{from, text[from:to], fn.Type.Results != nil, labels})
	}
	rest.WriteString(text[last:])
	f.skeleton = rest.String()
	return f, nil
}
