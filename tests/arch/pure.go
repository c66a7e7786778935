package arch

import (
	"go/ast"
	"go/token"
	"go/types"
	"slices"
)

// pureStd maps each standard package that core may import to the names that it may use. nil allows all names.
var pureStd = map[string][]string{
	"bytes": nil, "cmp": nil, "encoding/binary": nil, "errors": nil, "math": nil, "math/bits": nil,
	"slices": nil, "sort": nil, "strconv": nil, "strings": nil, "unicode/utf8": nil,
	"hash": nil, "hash/crc32": nil, "hash/crc64": nil, "hash/fnv": nil,
	"container/heap": nil, "crypto/sha256": {"Size", "Sum256"},
	// iter.Pull is excluded because it starts a coroutine.
	"iter": {"Seq", "Seq2"},
	// The other functions of package maps iterate in random order.
	"maps": {"Clone", "Copy", "Equal", "EqualFunc"},
	// Formatting is allowed; printing is not.
	"fmt": {"Append", "Appendf", "Errorf", "Fprint", "Fprintf", "Sprint", "Sprintf", "Stringer"},
	// Only durations are allowed. Core uses ports.Instant for points in time.
	"time": {"Duration", "Nanosecond", "Microsecond", "Millisecond", "Second", "Minute", "Hour"},
}

// driverPorts lists the interfaces of ports that only drivers may call. Core emits effects instead.
var driverPorts = []string{"Network", "Oracle", "Placement", "Timers", "Observer", "Sink"}

// checkPure rejects code that would make a state machine depend on anything other than its events.
func checkPure(p *pkg) []violation {
	if p.layer == nil || !p.layer.pure {
		return nil
	}
	var violations []violation
	for _, f := range p.files {
		ast.Inspect(f.ast, func(n ast.Node) bool {
			if why := describeImpurity(p, n); why != "" {
				violations = append(violations, p.at(n, "%s in core", why))
			}
			return true
		})
	}
	return violations
}

// checkHiddenFiles rejects files that a build constraint hides from the other rules.
func checkHiddenFiles(p *pkg) []violation {
	if p.layer == nil || !p.layer.pure {
		return nil
	}
	var violations []violation
	for _, f := range p.files {
		violations = append(violations, p.at(f.ast, "file excluded by a build constraint in core"))
	}
	return violations
}

// describeImpurity describes the impure construct at n, or returns "".
func describeImpurity(p *pkg, n ast.Node) string {
	switch n := n.(type) {
	case *ast.GoStmt:
		return "go statement"
	case *ast.SelectStmt:
		return "select statement"
	case *ast.ChanType:
		return "channel type"
	case *ast.SendStmt:
		return "channel send"
	case *ast.UnaryExpr:
		if n.Op == token.ARROW {
			return "channel receive"
		}
	case *ast.RangeStmt:
		return impureRange(p.info.TypeOf(n.X))
	case *ast.Ident:
		if obj := p.info.Uses[n]; obj != nil && !convertsInstants(p, obj) {
			return impureUse(obj)
		}
	}
	return ""
}

// convertsInstants reports whether obj is one of the names with which tuplecodec converts and prints the times in keys.
// None of them reads a clock, and core does not import that package.
func convertsInstants(p *pkg, obj types.Object) bool {
	return p.layer.name == "tuplecodec" && obj.Pkg() != nil && obj.Pkg().Path() == "time" &&
		slices.Contains([]string{"Time", "Unix", "RFC3339Nano"}, owner(obj))
}

func impureRange(t types.Type) string {
	for _, u := range underlying(t) {
		switch u.(type) {
		case *types.Map:
			return "range over a map (its order differs from run to run)"
		case *types.Chan:
			return "range over a channel"
		}
	}
	return ""
}

// underlying returns the underlying types that a value of type t can have: more than one if t is a type parameter.
func underlying(t types.Type) []types.Type {
	param, ok := types.Unalias(t).(*types.TypeParam)
	if !ok {
		return []types.Type{t.Underlying()}
	}
	var all []types.Type
	constraint := param.Constraint().Underlying().(*types.Interface)
	for etyp := range constraint.EmbeddedTypes() {
		switch e := types.Unalias(etyp).(type) {
		case *types.Union:
			for term := range e.Terms() {
				all = append(all, term.Type().Underlying())
			}
		default:
			all = append(all, e.Underlying())
		}
	}
	return all
}

// impureUse checks a use of an object that another package declares. It also catches indirect uses, such as a method
// call on a mutex that is a field of another package's struct.
func impureUse(obj types.Object) string {
	if _, isName := obj.(*types.PkgName); isName || obj.Pkg() == nil {
		return ""
	}
	name, path := owner(obj), obj.Pkg().Path()
	if path == module+"/ports" && slices.Contains(driverPorts, name) {
		return "driven interface ports." + name + " (machines emit effects)"
	}
	if name == "" || !isStd(path) {
		return ""
	}
	if names, ok := pureStd[path]; !ok || names != nil && !slices.Contains(names, name) {
		return path + "." + name
	}
	return ""
}

// owner returns the name of a package-level object, or the receiver's type name for a method. It returns "" for fields,
// parameters and methods of unnamed interfaces.
func owner(obj types.Object) string {
	if obj.Parent() == obj.Pkg().Scope() {
		return obj.Name()
	}
	if f, ok := obj.(*types.Func); ok && f.Signature().Recv() != nil {
		t := types.Unalias(f.Signature().Recv().Type())
		if ptr, ok := t.(*types.Pointer); ok {
			t = types.Unalias(ptr.Elem())
		}
		if named, ok := t.(*types.Named); ok {
			return named.Obj().Name()
		}
	}
	return ""
}
