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

// coveredTypes lists the types whose methods must all be called in examples.
var coveredTypes = []reflect.Type{reflect.TypeFor[*tikvx.Admin](), reflect.TypeFor[*tikvx.Raw]()}

// checkExampleCoverage checks that the examples in folder call every method of coveredTypes.
func checkExampleCoverage(folder string) error {
	called := map[string]bool{}
	for _, pattern := range []string{"example*_test.go", "app/example*_test.go", "examples/*/*.go"} {
		files, err := filepath.Glob(filepath.Join(folder, pattern))
		if err != nil {
			return err
		}
		for _, file := range files {
			tree, err := parser.ParseFile(token.NewFileSet(), file, nil, 0)
			if err != nil {
				return err
			}
			recordCalls(tree, called)
		}
	}
	return uncalledError(called)
}

func uncalledError(called map[string]bool) error {
	var problems []error
	for _, typ := range coveredTypes {
		for m := range typ.NumMethod() {
			if name := typ.Elem().Name() + "." + typ.Method(m).Name; !called[name] {
				problems = append(problems, fmt.Errorf("no example calls %s", name))
			}
		}
	}
	return errors.Join(problems...)
}

// recordCalls adds the methods that file calls to called, in the form "Admin.GC".
func recordCalls(file *ast.File, called map[string]bool) {
	for _, decl := range file.Decls {
		vars := map[string]string{} // maps a variable's name to its type's name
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
					if qualified, ok := star.X.(*ast.SelectorExpr); ok {
						for _, name := range n.Names {
							vars[name.Name] = qualified.Sel.Name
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

// typeOf infers whether an expression is an Admin or a Raw, from the variables and client calls in it. It returns the
// type's name, or "" if the type is unknown.
func typeOf(e ast.Expr, vars map[string]string) string {
	switch e := e.(type) {
	case *ast.Ident:
		return vars[e.Name]
	case *ast.CallExpr:
		method, ok := e.Fun.(*ast.SelectorExpr)
		if !ok {
			return ""
		}
		receiver := typeOf(method.X, vars)
		switch name := method.Sel.Name; {
		case name == "Admin", name == "Raw" && receiver == "":
			return name
		case slices.Contains([]string{"Raw", "With", "WithParallel"}, name):
			return receiver
		}
	}
	return ""
}
