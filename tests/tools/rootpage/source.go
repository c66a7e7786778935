package main

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path"
	"path/filepath"
	"strings"
)

const module = "github.com/tikvx/tikvx"

// folders maps the names of the source packages to their folders in the module.
var folders = map[string]string{
	"app": "app", "ports": "ports", "drive": "internal/drive", "watch": "core/watch", "limit": "core/limit",
}

// A symbol identifies a declaration in a source package. The name of a method has the form "Type.Method".
type symbol struct{ pkg, name string }

func (s symbol) String() string { return s.pkg + "." + s.name }

// A declaration is an exported type, function, method, constant or variable.
type declaration struct {
	symbol
	doc string
	// node is an *ast.TypeSpec, an *ast.FuncDecl or an *ast.ValueSpec.
	node ast.Node
	// block is the declaration that contains a constant or variable.
	block *ast.GenDecl
	// valueType is the type of a constant, explicit or repeated from an earlier line of its block; nil if it has none.
	valueType ast.Expr
}

// source holds the exported declarations of the source packages. They are parsed but not type-checked, which keeps
// the generator fast. Nothing in it depends on the names or the order of the files.
type source struct {
	fset  *token.FileSet
	decls map[symbol]*declaration
	// imports maps the names of the packages that the source packages import to their paths.
	imports map[string]string
}

func loadSource(root string) (*source, error) {
	s := &source{fset: token.NewFileSet(), decls: map[symbol]*declaration{}, imports: map[string]string{}}
	for pkg, folder := range folders {
		s.imports[pkg] = module + "/" + folder
		names, err := filepath.Glob(filepath.Join(root, folder, "*.go"))
		if err != nil {
			return nil, err
		}
		for _, name := range names {
			if strings.HasSuffix(name, "_test.go") {
				continue
			}
			file, err := parser.ParseFile(s.fset, name, nil, parser.ParseComments|parser.SkipObjectResolution)
			if err != nil {
				return nil, err
			}
			s.addFile(pkg, file)
		}
	}
	return s, nil
}

func (s *source) addFile(pkg string, file *ast.File) {
	for _, spec := range file.Imports {
		importPath := strings.Trim(spec.Path.Value, `"`)
		s.imports[path.Base(importPath)] = importPath
	}
	ast.FileExports(file)
	for _, decl := range file.Decls {
		switch d := decl.(type) {
		case *ast.FuncDecl:
			name := d.Name.Name
			if d.Recv != nil {
				name = receiverName(d) + "." + name
			}
			s.add(&declaration{symbol: symbol{pkg, name}, doc: d.Doc.Text(), node: d})
		case *ast.GenDecl:
			s.addSpecs(pkg, d)
		}
	}
}

func (s *source) addSpecs(pkg string, d *ast.GenDecl) {
	docOf := func(own *ast.CommentGroup) string {
		if d.Lparen.IsValid() {
			return own.Text()
		}
		return d.Doc.Text()
	}
	var valueType ast.Expr
	for _, spec := range d.Specs {
		switch spec := spec.(type) {
		case *ast.TypeSpec:
			s.add(&declaration{symbol: symbol{pkg, spec.Name.Name}, doc: docOf(spec.Doc), node: spec})
		case *ast.ValueSpec:
			if len(spec.Values) > 0 {
				valueType = spec.Type
			}
			for _, name := range spec.Names {
				s.add(&declaration{symbol{pkg, name.Name}, docOf(spec.Doc), spec, d, valueType})
			}
		}
	}
}

// add records d unless it is a method of an unexported type.
func (s *source) add(d *declaration) {
	if ast.IsExported(d.name) {
		s.decls[d.symbol] = d
	}
}

// receiverName returns the name of a method's receiver type, or "" if that type is generic.
func receiverName(method *ast.FuncDecl) string {
	typ := method.Recv.List[0].Type
	if star, ok := typ.(*ast.StarExpr); ok {
		typ = star.X
	}
	if name, ok := typ.(*ast.Ident); ok {
		return name.Name
	}
	return ""
}

// lookup returns the declaration that an expression in pkg names, or nil if there is none in the source packages.
func (s *source) lookup(pkg string, e ast.Expr) *declaration {
	switch e := e.(type) {
	case *ast.Ident:
		return s.decls[symbol{pkg, e.Name}]
	case *ast.SelectorExpr:
		if qualifier, ok := e.X.(*ast.Ident); ok {
			return s.decls[symbol{qualifier.Name, e.Sel.Name}]
		}
	}
	return nil
}

// original follows type aliases, and constants that only repeat another constant, to the first declaration.
func (s *source) original(d *declaration) *declaration {
	var next *declaration
	switch node := d.node.(type) {
	case *ast.TypeSpec:
		if node.Assign.IsValid() {
			next = s.lookup(d.pkg, node.Type)
		}
	case *ast.ValueSpec:
		if len(node.Values) == 1 {
			next = s.lookup(d.pkg, node.Values[0])
		}
	}
	if next == nil {
		return d
	}
	return s.original(next)
}
