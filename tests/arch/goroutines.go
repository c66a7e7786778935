package arch

import (
	"go/ast"
	"go/types"
)

// checkGoroutines requires app, its subpackages and the driver to start goroutines with Driver.Go. A simulation cannot
// be sure of the order of other goroutines, so its runs might not repeat.
func checkGoroutines(p *pkg) []violation {
	if !within(p.path, "app") && !within(p.path, "internal/drive") {
		return nil
	}
	var violations []violation
	for _, f := range p.files {
		for _, decl := range f.ast.Decls {
			place := "a declaration"
			if fn, ok := decl.(*ast.FuncDecl); ok {
				place = fn.Name.Name
			}
			for n := range ast.Preorder(decl) {
				if p.startsGoroutine(n) {
					violations = append(violations, p.at(n, "goroutine in %s: start it with Driver.Go", place))
				}
			}
		}
	}
	return violations
}

// startsGoroutine reports whether n is a go statement, or names the method Go of sync.WaitGroup.
func (p *pkg) startsGoroutine(n ast.Node) bool {
	switch n := n.(type) {
	case *ast.GoStmt:
		return true
	case *ast.Ident:
		fn, ok := p.info.Uses[n].(*types.Func)
		return ok && fn.FullName() == "(*sync.WaitGroup).Go"
	}
	return false
}
