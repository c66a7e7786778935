package main

import (
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"reflect"
	"slices"

	"github.com/tikvx/tikvx"
)

// shown are the types of which each method has to be called in an example.
var shown = []reflect.Type{reflect.TypeFor[*tikvx.Admin](), reflect.TypeFor[*tikvx.Raw]()}

// examples checks that the examples of a folder call every method of the types that are shown.
func examples(folder string) error {
	called := map[string]bool{}
	for _, pattern := range []string{"example*_test.go", "examples/*/*.go"} {
		files, err := filepath.Glob(filepath.Join(folder, pattern))
		if err != nil {
			return err
		}
		for _, file := range files {
			tree, err := parser.ParseFile(token.NewFileSet(), file, nil, 0)
			if err != nil {
				return err
			}
			calls(tree, called)
		}
	}
	return uncalled(called)
}

func uncalled(called map[string]bool) error {
	var problems []error
	for _, typ := range shown {
		for m := range typ.NumMethod() {
			if name := typ.Elem().Name() + "." + typ.Method(m).Name; !called[name] {
				problems = append(problems, fmt.Errorf("no example calls %s", name))
			}
		}
	}
	return errors.Join(problems...)
}

// calls adds the methods of the shown types that a file calls, as "Admin.GC".
func calls(file *ast.File, called map[string]bool) {
	for _, decl := range file.Decls {
		vars := map[string]string{} // from variables to types
		ast.Inspect(decl, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.AssignStmt:
				for i, to := range n.Lhs {
					if name, ok := to.(*ast.Ident); ok && len(n.Lhs) == len(n.Rhs) {
						vars[name.Name] = typeOf(n.Rhs[i], vars)
					}
				}
			case *ast.Field:
				if star, ok := n.Type.(*ast.StarExpr); ok {
					if of, ok := star.X.(*ast.SelectorExpr); ok {
						for _, name := range n.Names {
							vars[name.Name] = of.Sel.Name
						}
					}
				}
			case *ast.CallExpr:
				if method, ok := n.Fun.(*ast.SelectorExpr); ok {
					called[typeOf(method.X, vars)+"."+method.Sel.Name] = true
				}
			}
			return true
		})
	}
}

// typeOf returns the name of the type of an expression, as far as it is made by calls of the client.
func typeOf(e ast.Expr, vars map[string]string) string {
	switch e := e.(type) {
	case *ast.Ident:
		return vars[e.Name]
	case *ast.CallExpr:
		method, ok := e.Fun.(*ast.SelectorExpr)
		if !ok {
			return ""
		}
		of := typeOf(method.X, vars)
		switch name := method.Sel.Name; {
		case name == "Admin", name == "Raw" && of == "":
			return name
		case slices.Contains([]string{"Raw", "With"}, name):
			return of
		}
	}
	return ""
}
