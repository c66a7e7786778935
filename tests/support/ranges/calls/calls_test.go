package calls

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestNoCallIsLeftOut fails if the API has a call that takes a range and is not in the list of calls, or the reverse.
func TestNoCallIsLeftOut(t *testing.T) {
	var listed []string
	for _, c := range all() {
		listed = append(listed, strings.Fields(c.names)...)
	}
	found := rangeCalls(parseAPI(t))
	for _, name := range found {
		if !slices.Contains(listed, name) {
			t.Errorf("%s takes a range: add it to the list in calls.go", name)
		}
	}
	require.Subset(t, found, listed)
}

func TestRangesAreFoundInAnyForm(t *testing.T) {
	file, err := parser.ParseFile(token.NewFileSet(), "", `package p
		type Options struct{ Part Part }
		type Part struct{ Keys *app.KeyRange }
		type Report struct{ rest KeyRange }
		func Plain(r ports.KeyRange)
		func List(lists ...[]KeyRange)
		func Bounds(start, end []byte)
		func Nested(o *Options)
		func (c *Client) Scan(opts ...ScanOption)
		func Callback(f func(KeyRange)) KeyRange
		func Hidden(r Report)
		func (c *client) Private(r KeyRange)`, 0)
	require.NoError(t, err)
	require.Equal(t, []string{"p.Plain", "p.List", "p.Bounds", "p.Nested", "p.Client.Scan"}, rangeCalls([]*ast.File{file}))
}

// parseAPI parses package app and the packages below it, except those that users do not import. The root package only
// has aliases of their calls.
func parseAPI(t *testing.T) (files []*ast.File) {
	require.NoError(t, filepath.WalkDir("../../../../app", func(path string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && slices.Contains([]string{"record", "audit", "internal", "testdata"}, d.Name()):
			return filepath.SkipDir
		case !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go"):
			return nil
		}
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
		files = append(files, file)
		return err
	}))
	return files
}

// rangeCalls returns the exported functions and methods that take a range: as a KeyRange, as scan options, in an
// exported field of a struct, or as the keys start and end.
func rangeCalls(files []*ast.File) (names []string) {
	carriers := rangeCarriers(files)
	takesRange := func(pkg string, p *ast.Field) bool {
		return carriers[typeName(pkg, p.Type)] ||
			slices.ContainsFunc(p.Names, func(n *ast.Ident) bool { return n.Name == "end" }) && len(p.Names) > 1
	}
	for _, file := range files {
		pkg := file.Name.Name
		for _, decl := range file.Decls {
			f, ok := decl.(*ast.FuncDecl)
			if !ok || !f.Name.IsExported() ||
				!slices.ContainsFunc(f.Type.Params.List, func(p *ast.Field) bool { return takesRange(pkg, p) }) {
				continue
			}
			owner := pkg
			if f.Recv != nil {
				owner = typeName(pkg, f.Recv.List[0].Type)
				if !ast.IsExported(strings.TrimPrefix(owner, pkg+".")) && owner != "app.access" { // which is app.Access
					continue
				}
			}
			names = append(names, owner+"."+f.Name.Name)
		}
	}
	return names
}

// rangeCarriers returns the names of the types that can hold a range.
func rangeCarriers(files []*ast.File) map[string]bool {
	carriers := map[string]bool{"KeyRange": true, "ScanOption": true}
	for known := 0; known < len(carriers); {
		known = len(carriers)
		for _, file := range files {
			pkg := file.Name.Name
			carries := func(f *ast.Field) bool {
				return carriers[typeName(pkg, f.Type)] &&
					(len(f.Names) == 0 || slices.ContainsFunc(f.Names, (*ast.Ident).IsExported))
			}
			for node := range ast.Preorder(file) {
				if spec, ok := node.(*ast.TypeSpec); ok {
					if s, ok := spec.Type.(*ast.StructType); ok && slices.ContainsFunc(s.Fields.List, carries) {
						carriers[pkg+"."+spec.Name.Name] = true
					}
				}
			}
		}
	}
	return carriers
}

// typeName returns the qualified name of a type or of its elements. KeyRange and ScanOption have aliases, so they are
// not qualified.
func typeName(pkg string, e ast.Expr) string {
	switch e := e.(type) {
	case *ast.Ident:
		if e.Name == "KeyRange" || e.Name == "ScanOption" {
			return e.Name
		}
		return pkg + "." + e.Name
	case *ast.SelectorExpr:
		return typeName(e.X.(*ast.Ident).Name, e.Sel)
	case *ast.StarExpr:
		return typeName(pkg, e.X)
	case *ast.ArrayType:
		return typeName(pkg, e.Elt)
	case *ast.Ellipsis:
		return typeName(pkg, e.Elt)
	}
	return ""
}
