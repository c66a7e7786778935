package arch

import (
	"go/ast"
	"path"
	"slices"
	"strings"
	"unicode"
)

// vagueWords are banned from names because they do not say what a thing is.
var vagueWords = []string{"mgr", "helper", "helpers", "util", "utils", "impl", "base"}

// checkNames rejects vagueWords in the names of directories, files and exported identifiers.
func checkNames(p *pkg) []violation {
	var violations []violation
	for _, f := range append(p.files, p.tests...) {
		stem := strings.TrimSuffix(path.Base(f.path), ".go")
		for _, part := range append(strings.Split(path.Dir(f.path), "/"), stem) {
			if word := vagueWord(part); word != "" {
				violations = append(violations, p.at(f.ast, "%q in the path", word))
			}
		}
	}
	for _, f := range p.files {
		for _, id := range exported(f.ast) {
			if id.Name == "Helper" && p.layer != nil && p.layer.isTestSupport {
				continue // the method of testing.TB
			}
			if word := vagueWord(id.Name); word != "" {
				violations = append(violations, p.at(id, "%q in the exported name %s", word, id.Name))
			}
		}
	}
	return violations
}

// exported returns a file's exported identifiers: package-level names, methods, fields and interface methods.
func exported(f *ast.File) []*ast.Ident {
	var ids []*ast.Ident
	add := func(id *ast.Ident) {
		if id.IsExported() {
			ids = append(ids, id)
		}
	}
	for _, decl := range f.Decls {
		switch d := decl.(type) {
		case *ast.FuncDecl:
			add(d.Name)
		case *ast.GenDecl:
			for _, spec := range d.Specs {
				switch s := spec.(type) {
				case *ast.ValueSpec:
					for _, id := range s.Names {
						add(id)
					}
				case *ast.TypeSpec:
					add(s.Name)
					members(s.Type, add)
				}
			}
		}
	}
	return ids
}

// members adds the named fields and methods of a type, those of nested literals included.
func members(t ast.Expr, add func(*ast.Ident)) {
	ast.Inspect(t, func(n ast.Node) bool {
		var list *ast.FieldList
		switch n := n.(type) {
		case *ast.StructType:
			list = n.Fields
		case *ast.InterfaceType:
			list = n.Methods
		default:
			return true
		}
		for _, field := range list.List {
			for _, id := range field.Names {
				add(id)
			}
		}
		return true
	})
}

// vagueWord returns the first of vagueWords in a CamelCase or snake_case name, or "".
func vagueWord(name string) string {
	for _, word := range words(name) {
		if slices.Contains(vagueWords, strings.ToLower(word)) {
			return word
		}
	}
	return ""
}

// words splits a name at case changes and at non-letters. "HTTPBaseURL_impl" becomes HTTP, Base, URL, impl.
func words(name string) []string {
	var all []string
	runes := []rune(name)
	start := 0
	cut := func(end int) {
		if end > start {
			all = append(all, string(runes[start:end]))
		}
	}
	for i, r := range runes {
		switch {
		case !unicode.IsLetter(r):
			cut(i)
			start = i + 1
		case i > start && unicode.IsUpper(r) &&
			(unicode.IsLower(runes[i-1]) || i+1 < len(runes) && unicode.IsLower(runes[i+1])):
			cut(i)
			start = i
		}
	}
	cut(len(runes))
	return all
}
