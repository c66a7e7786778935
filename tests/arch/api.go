package arch

import (
	"go/types"
	"slices"
	"strings"
)

// checkAPI rejects exported identifiers that expose types of other modules or of the adapters.
func checkAPI(p *pkg) []violation {
	if p.layer == nil || !p.layer.api || p.types == nil {
		return nil
	}
	var violations []violation
	scope := p.types.Scope()
	for _, name := range scope.Names() {
		obj := scope.Lookup(name)
		if !obj.Exported() {
			continue
		}
		w := &apiWalk{own: p.types, seen: map[types.Type]bool{}}
		if tn, ok := obj.(*types.TypeName); ok && !tn.IsAlias() {
			w.walkDeclared(tn.Type().(*types.Named))
		} else {
			w.walk(obj.Type())
		}
		if len(w.foreign) > 0 {
			slices.Sort(w.foreign)
			names := strings.Join(slices.Compact(w.foreign), ", ")
			violations = append(violations, p.on(obj.Pos(), "exported %s mentions %s", name, names))
		}
	}
	return violations
}

// apiWalk collects the foreign types that are reachable from one exported identifier.
type apiWalk struct {
	own     *types.Package
	seen    map[types.Type]bool
	foreign []string
}

// walkDeclared walks a type's visible parts: its type parameters, exported fields and exported methods.
func (w *apiWalk) walkDeclared(t *types.Named) {
	if w.seen[t] {
		return
	}
	w.seen[t] = true
	w.typeParams(t.TypeParams())
	w.walk(t.Underlying())
	methods := types.NewMethodSet(types.NewPointer(t))
	for method := range methods.Methods() {
		if m := method.Obj(); m.Exported() {
			w.walk(m.Type())
		}
	}
}

func (w *apiWalk) typeParams(list *types.TypeParamList) {
	for tparam := range list.TypeParams() {
		w.walk(tparam.Constraint())
	}
}

func (w *apiWalk) walk(t types.Type) {
	switch t := t.(type) {
	case *types.Alias:
		w.checkPackageOf(t.Obj())
		w.walk(types.Unalias(t))
	case *types.Named:
		w.checkPackageOf(t.Obj())
		for t0 := range t.TypeArgs().Types() {
			w.walk(t0)
		}
		// An exported type is checked separately, in the package that declares it.
		if t.Obj().Pkg() == w.own && !t.Obj().Exported() {
			w.walkDeclared(t)
		}
	case *types.Signature:
		w.typeParams(t.TypeParams())
		w.tuple(t.Params())
		w.tuple(t.Results())
	case *types.Struct:
		for f := range t.Fields() {
			if f := f; f.Exported() || f.Embedded() {
				w.walk(f.Type())
			}
		}
	case *types.Interface:
		for method := range t.ExplicitMethods() {
			w.walk(method.Type())
		}
		for etyp := range t.EmbeddedTypes() {
			w.walk(etyp)
		}
	case *types.Union:
		for i := range t.Len() {
			w.walk(t.Term(i).Type())
		}
	case *types.Map:
		w.walk(t.Key())
		w.walk(t.Elem())
	case interface{ Elem() types.Type }: // pointer, slice, array, channel
		w.walk(t.Elem())
	}
}

func (w *apiWalk) tuple(t *types.Tuple) {
	for v := range t.Variables() {
		w.walk(v.Type())
	}
}

// checkPackageOf records the type as foreign unless it belongs to the standard library or to an api layer.
func (w *apiWalk) checkPackageOf(obj *types.TypeName) {
	if obj.Pkg() == nil || isStd(obj.Pkg().Path()) {
		return
	}
	if own, ok := ownPath(obj.Pkg().Path()); ok {
		if l := layerOf(own); l != nil && l.api {
			return
		}
	}
	w.foreign = append(w.foreign, obj.Pkg().Path()+"."+obj.Name())
}
