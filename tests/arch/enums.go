package arch

import (
	"go/ast"
	"go/token"
	"go/types"
	"slices"
	"strconv"
	"strings"
)

// checkEnums requires that every exported enumeration of a library layer prints its constants by name. The type needs a
// String or Error method, which must cover the values of all exported constants, by itself or through a table.
func checkEnums(p *pkg) []violation {
	if p.layer == nil || !p.layer.library {
		return nil
	}
	var violations []violation
	for _, e := range enumerations(p) {
		name := e.typ.Obj()
		method := printingMethod(p, e.typ)
		if method == nil {
			violations = append(violations, p.on(name.Pos(), "enumeration %s has no String method", name.Name()))
			continue
		}
		named := namedValues(p, method.Body, e.typ)
		missing := slices.DeleteFunc(slices.Clone(e.constants), func(c *types.Const) bool { return named[c.Val().String()] })
		for _, c := range missing {
			violations = append(violations, p.on(c.Pos(), "%s.%s has no name for %s", name.Name(), method.Name, c.Name()))
		}
	}
	return violations
}

// enumeration is an exported integer type with its exported constants.
type enumeration struct {
	typ       *types.Named
	constants []*types.Const
}

// enumerations returns the package's exported integer types that have at least two exported constants. A const block
// with a left shift, a conversion or a call is taken to declare flags, and its constants do not count.
func enumerations(p *pkg) []*enumeration {
	var list []*enumeration
	for _, f := range p.files {
		for _, decl := range f.ast.Decls {
			d, ok := decl.(*ast.GenDecl)
			if !ok || d.Tok != token.CONST || declaresFlags(d) {
				continue
			}
			for _, spec := range d.Specs {
				for _, id := range spec.(*ast.ValueSpec).Names {
					list = addConstant(p, list, p.info.Defs[id])
				}
			}
		}
	}
	return slices.DeleteFunc(list, func(e *enumeration) bool { return len(e.constants) < 2 })
}

// addConstant adds a constant to the enumeration of its type, if both are exported and the type is an integer type of
// p.
func addConstant(p *pkg, list []*enumeration, obj types.Object) []*enumeration {
	c, ok := obj.(*types.Const)
	if !ok || !c.Exported() || strings.HasPrefix(c.Name(), "Num") { // NumX counts the values
		return list
	}
	typ, named := c.Type().(*types.Named)
	if !named || typ.Obj().Pkg() != p.types || !typ.Obj().Exported() {
		return list
	}
	if basic, ok := typ.Underlying().(*types.Basic); !ok || basic.Info()&types.IsInteger == 0 {
		return list
	}
	i := slices.IndexFunc(list, func(e *enumeration) bool { return e.typ == typ })
	if i < 0 {
		return append(list, &enumeration{typ, []*types.Const{c}})
	}
	list[i].constants = append(list[i].constants, c)
	return list
}

func declaresFlags(d *ast.GenDecl) (found bool) {
	ast.Inspect(d, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.BinaryExpr:
			found = found || n.Op == token.SHL
		case *ast.CallExpr:
			found = true
		}
		return !found
	})
	return found
}

// printingMethod returns the String or Error method that package fmt calls for a value of typ, or nil.
func printingMethod(p *pkg, typ *types.Named) *ast.FuncDecl {
	for _, f := range p.files {
		for _, decl := range f.ast.Decls {
			d, ok := decl.(*ast.FuncDecl)
			if ok && d.Recv != nil && (d.Name.Name == "String" || d.Name.Name == "Error") &&
				p.info.TypeOf(d.Recv.List[0].Type) == types.Type(typ) {
				return d
			}
		}
	}
	return nil
}

// namedValues returns the values of typ that have a name in a method's body, or in the variables and functions of p
// that it uses. A value has a name if its constant is mentioned, or if it indexes a list of strings without keys.
func namedValues(p *pkg, body ast.Node, typ types.Type) map[string]bool {
	named, unvisited := map[string]bool{}, definitions(p)
	var visit func(ast.Node) bool
	visit = func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.Ident:
			obj := p.info.Uses[n]
			if c, ok := obj.(*types.Const); ok && c.Type() == typ {
				named[c.Val().String()] = true
			}
			if definition := unvisited[obj]; definition != nil {
				delete(unvisited, obj)
				ast.Inspect(definition, visit)
			}
		case *ast.CompositeLit:
			for i, element := range n.Elts {
				if text, ok := element.(*ast.BasicLit); ok && text.Kind == token.STRING {
					named[strconv.Itoa(i)] = true
				}
			}
		}
		return true
	}
	ast.Inspect(body, visit)
	return named
}

// definitions maps the functions and the package-level variables of p to their declarations.
func definitions(p *pkg) map[types.Object]ast.Node {
	found := map[types.Object]ast.Node{}
	for _, f := range p.files {
		for _, decl := range f.ast.Decls {
			if d, ok := decl.(*ast.FuncDecl); ok {
				found[p.info.Defs[d.Name]] = d
			} else if d, ok := decl.(*ast.GenDecl); ok && d.Tok == token.VAR {
				for _, spec := range d.Specs {
					for _, id := range spec.(*ast.ValueSpec).Names {
						found[p.info.Defs[id]] = spec
					}
				}
			}
		}
	}
	return found
}
