package arch

import (
	"go/ast"
	"go/token"
	"strings"
	"unicode/utf8"
)

// Limits on function length and line width, for readability. File length is not limited.
const (
	maxFuncLines = 70
	maxLineRunes = 120
)

// wideLines returns the numbers of the lines longer than maxLineRunes. A tab counts as one character.
func wideLines(text string) []int {
	var wide []int
	n := 0
	for line := range strings.Lines(text) {
		n++
		if utf8.RuneCountInString(strings.TrimSuffix(line, "\n")) > maxLineRunes {
			wide = append(wide, n)
		}
	}
	return wide
}

// checkSize measures functions and lines, those of tests included; generated files (…_gen.go) are exempt.
func checkSize(p *pkg) []violation {
	var violations []violation
	for _, f := range append(p.files, p.tests...) {
		if strings.HasSuffix(f.path, "_gen.go") {
			continue
		}
		for _, n := range f.wide {
			at := p.fset.File(f.ast.Package).LineStart(n)
			violations = append(violations, p.on(at, "line of more than %d characters", maxLineRunes))
		}
		for _, decl := range f.ast.Decls {
			violations = append(violations, longFuncs(p, decl)...)
		}
	}
	return violations
}

// longFuncs reports a function declaration, or each outermost function literal in another declaration, that exceeds
// maxFuncLines.
func longFuncs(p *pkg, decl ast.Decl) []violation {
	var violations []violation
	measure := func(what string, n ast.Node) {
		if lines := p.line(n.End()) - p.line(n.Pos()) + 1; lines > maxFuncLines {
			violations = append(violations, p.at(n, "%s of %d lines, at most %d", what, lines, maxFuncLines))
		}
	}
	if fn, ok := decl.(*ast.FuncDecl); ok {
		// The doc comment does not count.
		measure("function "+fn.Name.Name, &ast.FuncDecl{Name: fn.Name, Type: fn.Type, Body: fn.Body, Recv: fn.Recv})
		return violations
	}
	ast.Inspect(decl, func(n ast.Node) bool {
		_, literal := n.(*ast.FuncLit)
		if literal {
			measure("function literal", n)
		}
		return !literal
	})
	return violations
}

func (p *pkg) line(pos token.Pos) int { return p.fset.Position(pos).Line }
