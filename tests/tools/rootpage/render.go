package main

import (
	"cmp"
	"fmt"
	"go/ast"
	"go/format"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// file is a file of the root package as it is and as it should be.
type file struct{ name, before, after string }

// edit replaces the text between two offsets of a file.
type edit struct {
	from, to int
	text     string
}

// page is the root package with the packages that its names come from.
type page struct {
	fset *token.FileSet
	// names are those that the root package exports.
	names   map[string]bool
	origins map[string]*origin
}

// rendered returns the files of the root package.
func rendered(root string) ([]file, error) {
	paths, err := filepath.Glob(filepath.Join(root, "*.go"))
	if err != nil {
		return nil, err
	}
	p := &page{fset: token.NewFileSet(), names: map[string]bool{}, origins: map[string]*origin{}}
	var files []file
	var parsed []*ast.File
	for _, path := range paths {
		if strings.HasSuffix(path, "_test.go") {
			continue
		}
		text, err := os.ReadFile(path)
		if err != nil {
			return nil, err
		}
		tree, err := parser.ParseFile(p.fset, path, text, parser.ParseComments)
		if err != nil {
			return nil, err
		}
		for name := range tree.Scope.Objects {
			p.names[name] = ast.IsExported(name)
		}
		files, parsed = append(files, file{name: path, before: string(text)}), append(parsed, tree)
	}
	for _, name := range []string{"app", "ports", "app/drive"} {
		if p.origins[filepath.Base(name)], err = readOrigin(root, name); err != nil {
			return nil, err
		}
	}
	for i := range files {
		after, err := p.render(files[i].before, parsed[i])
		if err != nil {
			return nil, fmt.Errorf("%s: %w", files[i].name, err)
		}
		files[i].after = after
	}
	return files, nil
}

// render returns a file with its comments.
func (p *page) render(text string, tree *ast.File) (string, error) {
	var edits []edit
	comment := func(node ast.Node, doc *ast.CommentGroup, from ast.Expr) {
		selector, ok := from.(*ast.SelectorExpr)
		if !ok {
			return
		}
		pkg, ok := selector.X.(*ast.Ident)
		if !ok || p.origins[pkg.Name] == nil {
			return
		}
		words := p.describe(pkg.Name, selector.Sel.Name)
		if words == "" {
			return
		}
		e := edit{from: p.fset.Position(node.Pos()).Offset}
		e.to = e.from
		if doc != nil {
			e.from = p.fset.Position(doc.Pos()).Offset
		}
		for line := range strings.Lines(words) {
			if !strings.HasPrefix(line, "\t") && line != "\n" {
				line = " " + line
			}
			e.text += "//" + strings.TrimSuffix(line, "\n") + "\n"
		}
		edits = append(edits, e)
	}
	for _, decl := range tree.Decls {
		switch d := decl.(type) {
		case *ast.FuncDecl:
			if from := forwards(d); from != nil {
				comment(d, d.Doc, from)
			}
		case *ast.GenDecl:
			for _, spec := range d.Specs {
				node, doc := ast.Node(spec), (*ast.CommentGroup)(nil)
				if !d.Lparen.IsValid() {
					node, doc = d, d.Doc
				}
				switch s := spec.(type) {
				case *ast.TypeSpec:
					comment(node, cmp.Or(doc, s.Doc), s.Type)
				case *ast.ValueSpec:
					if len(s.Values) == 1 {
						comment(node, cmp.Or(doc, s.Doc), s.Values[0])
					}
				}
			}
		}
	}
	slices.SortFunc(edits, func(a, b edit) int { return b.from - a.from })
	for _, e := range edits {
		text = text[:e.from] + e.text + text[e.to:]
	}
	formatted, err := format.Source([]byte(text))
	return string(formatted), err
}

// forwards returns the function that a function only passes its arguments to, nil if it does anything else.
func forwards(d *ast.FuncDecl) ast.Expr {
	if d.Recv != nil || !d.Name.IsExported() || len(d.Body.List) != 1 {
		return nil
	}
	result, ok := d.Body.List[0].(*ast.ReturnStmt)
	if !ok || len(result.Results) != 1 {
		return nil
	}
	call, ok := result.Results[0].(*ast.CallExpr)
	if !ok || slices.ContainsFunc(call.Args, func(arg ast.Expr) bool { _, plain := arg.(*ast.Ident); return !plain }) {
		return nil
	}
	return call.Fun
}
