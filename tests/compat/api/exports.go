// Package api compares what the packages of tikvx export with the lists of the released versions.
//
// A list, such as api.txt, has a line for each constant, variable, function, type, field and method, in the form of
// Go's own api/*.txt files.
package api

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"go/constant"
	"go/importer"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
)

// The paths of the library and of the module in the folder clientgo.
const (
	module   = "github.com/tikvx/tikvx"
	clientgo = "github.com/tikv/client-go/v2"
)

// promised are the packages whose exports stay. All others are building blocks of the client and may change.
var promised = []string{
	module,
	module + "/adapters/clock",
	module + "/adapters/debug",
	module + "/adapters/grpc",
	module + "/adapters/otel",
	module + "/adapters/pd",
	module + "/adapters/prometheus",
	module + "/adapters/sim",
	module + "/adapters/sim/control",
	module + "/adapters/sim/embed",
	module + "/adapters/sim/explore",
	module + "/adapters/sim/explore/ledger",
	module + "/adapters/sim/serve",
	module + "/adapters/sim/simtest",
	module + "/adapters/sim/view",
	module + "/app",
	module + "/app/backup",
	module + "/app/dump",
	module + "/app/feed",
	module + "/app/lease",
	module + "/app/query",
	module + "/app/table",
	module + "/app/tuple",
	module + "/core/sm",
	module + "/ports",
	module + "/ports/porttest",
}

// promisedOfClientgo are the packages of the module clientgo whose exports stay, with and without the tag valueentry.
var promisedOfClientgo = []string{
	clientgo + "/config",
	clientgo + "/error",
	clientgo + "/kv",
	clientgo + "/oracle",
	clientgo + "/rawkv",
	clientgo + "/testutils",
	clientgo + "/tikv",
	clientgo + "/txnkv",
	clientgo + "/txnkv/transaction",
	clientgo + "/txnkv/txnsnapshot",
	clientgo + "/txnkv/txnutil",
	clientgo + "/util",
	clientgo + "/util/codec",
}

// lenders are building blocks with a type that a promised package exports as an alias. Of their exports only those that
// the list has already stay.
var lenders = []string{module + "/internal/drive"}

// growing are constants that count, or are the set of, things to which later versions add. They are listed without
// their value, and arrays of that length, also as fields, without their length.
var growing = map[string]bool{
	"adapters/sim.NumFaults": true, "adapters/sim.Sites": true, "adapters/sim.AllFaults": true,
	"adapters/sim.OptimisticFaults": true, "adapters/sim.Counts": true, "adapters/sim/explore.Budget": true,
	"app/dump.Version": true,
	"ports.EventKinds": true, "ports.FactKinds": true, "ports.FaultKinds": true, "ports.Verbs": true,
}

// load reads the types of packages from the compiler's export data; dir is a folder of the module.
func load(dir, tags string, paths []string) ([]*types.Package, error) {
	args := append([]string{"list", "-export", "-deps", "-tags=" + tags, "-json=ImportPath,Export"}, paths...)
	cmd := exec.Command("go", args...)
	var problems bytes.Buffer
	cmd.Dir, cmd.Stderr = dir, &problems
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("go list: %w\n%s", err, problems.String())
	}
	exports := map[string]string{}
	for dec := json.NewDecoder(bytes.NewReader(out)); ; {
		var p struct{ ImportPath, Export string }
		if err := dec.Decode(&p); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			return nil, err
		}
		exports[p.ImportPath] = p.Export
	}
	from := importer.ForCompiler(token.NewFileSet(), "gc", func(path string) (io.ReadCloser, error) {
		return os.Open(exports[path])
	})
	var all []*types.Package
	for _, path := range paths {
		p, err := from.Import(path)
		if err != nil {
			return nil, err
		}
		all = append(all, p)
	}
	return all, nil
}

// exports lists what packages export, in sorted lines. It needs the released list, since a type that has moved behind
// an alias since then is listed under its old name.
func exports(module string, packages []*types.Package, released []string) []string {
	l := &lister{module: module, known: map[string]bool{}, moved: map[*types.TypeName]string{}}
	l.learn(packages, released)
	for _, p := range packages {
		for _, name := range p.Scope().Names() {
			if obj := p.Scope().Lookup(name); obj.Exported() {
				l.object(p, obj)
			}
		}
	}
	slices.Sort(l.out)
	return slices.Compact(l.out)
}

type lister struct {
	// module is the path of the module that is listed.
	module string
	// known are the types of the released list.
	known map[string]bool
	// moved maps a type that was declared elsewhere since then to its released name, which is an alias now.
	moved map[*types.TypeName]string
	out   []string
}

func (l *lister) learn(packages []*types.Package, released []string) {
	for _, line := range released {
		path, rest, _ := strings.Cut(strings.TrimPrefix(line, "pkg "), ", ")
		if words := strings.Fields(rest); len(words) > 2 && words[0] == "type" && words[2] != "=" {
			name, _, _ := strings.Cut(words[1], "[")
			l.known[l.short(path)+"."+name] = true
		}
	}
	for _, p := range packages {
		for _, name := range p.Scope().Names() {
			alias, ok := p.Scope().Lookup(name).(*types.TypeName)
			if !ok || !alias.Exported() || !alias.IsAlias() || !l.known[l.short(p.Path())+"."+name] {
				continue
			}
			if to, ok := types.Unalias(alias.Type()).(*types.Named); ok && to.Obj().Pkg() != nil &&
				!l.known[l.short(to.Obj().Pkg().Path())+"."+to.Obj().Name()] {
				l.moved[to.Obj()] = l.short(p.Path()) + "." + name
			}
		}
	}
}

// short is a package's path within the module, "." for the module's own package.
func (l *lister) short(path string) string {
	if path == l.module {
		return "."
	}
	return strings.TrimPrefix(path, l.module+"/")
}

func (l *lister) emit(p *types.Package, format string, args ...any) {
	l.out = append(l.out, "pkg "+p.Path()+", "+fmt.Sprintf(format, args...))
}

func (l *lister) object(p *types.Package, obj types.Object) {
	name := obj.Name()
	grows := growing[l.short(p.Path())+"."+name]
	switch o := obj.(type) {
	case *types.Const:
		l.emit(p, "const %s %s", name, l.typ(o.Type()))
		if !grows {
			l.emit(p, "const %s = %s", name, value(o.Val()))
		}
	case *types.Var:
		l.emit(p, "var %s %s", name, l.typ(o.Type()))
	case *types.Func:
		l.emit(p, "func %s%s", name, l.signature(o.Type().(*types.Signature), true))
	case *types.TypeName:
		l.declared(p, o, grows)
	}
}

func value(v constant.Value) string {
	if v.Kind() == constant.String {
		return fmt.Sprintf("%q", constant.StringVal(v))
	}
	return v.ExactString()
}

func (l *lister) declared(p *types.Package, o *types.TypeName, grows bool) {
	name := o.Name()
	named, isNamed := types.Unalias(o.Type()).(*types.Named)
	if o.IsAlias() && (!isNamed || l.moved[named.Obj()] != l.short(p.Path())+"."+name) {
		l.emit(p, "type %s = %s", name, l.typ(o.Type()))
		return
	}
	full := name + l.params(named.TypeParams())
	if types.Comparable(named) && named.TypeParams().Len() == 0 {
		if _, isInterface := named.Underlying().(*types.Interface); !isInterface {
			l.emit(p, "type %s comparable", name)
		}
	}
	switch u := named.Underlying().(type) {
	case *types.Struct:
		l.emit(p, "type %s struct", full)
		l.fields(p, name, u)
	case *types.Interface:
		l.iface(p, full, name, u)
		return
	case *types.Array:
		if grows {
			l.emit(p, "type %s [...]%s", full, l.typ(u.Elem()))
		} else {
			l.emit(p, "type %s %s", full, l.typ(u))
		}
	default:
		l.emit(p, "type %s %s", full, l.typ(u))
	}
	values := types.NewMethodSet(named)
	all := types.NewMethodSet(types.NewPointer(named))
	for i := range all.Len() {
		m := all.At(i).Obj()
		if !m.Exported() {
			continue
		}
		star := "*"
		if values.Lookup(m.Pkg(), m.Name()) != nil {
			star = ""
		}
		l.emit(p, "method (%s%s) %s%s", star, name, m.Name(), l.signature(all.At(i).Type().(*types.Signature), true))
	}
}

func (l *lister) fields(p *types.Package, name string, s *types.Struct) {
	for i := range s.NumFields() {
		f := s.Field(i)
		array, isArray := f.Type().(*types.Array)
		switch {
		case isArray && growing[l.short(p.Path())+"."+name+"."+f.Name()]:
			l.emit(p, "type %s struct, %s [...]%s", name, f.Name(), l.typ(array.Elem()))
		case f.Exported() && f.Embedded():
			l.emit(p, "type %s struct, embedded %s", name, l.typ(f.Type()))
		case f.Exported():
			l.emit(p, "type %s struct, %s %s", name, f.Name(), l.typ(f.Type()))
		case f.Embedded():
			t := f.Type()
			if ptr, ok := t.(*types.Pointer); ok {
				t = ptr.Elem()
			}
			if inner, ok := t.Underlying().(*types.Struct); ok {
				l.fields(p, name, inner) // its exported fields are promoted
			}
		}
	}
}

// iface lists an interface. Users can implement one without unexported methods, which another method would break: all
// of its methods are listed in one line, too.
func (l *lister) iface(p *types.Package, full, name string, u *types.Interface) {
	open := true
	var names []string
	for i := range u.NumMethods() {
		m := u.Method(i)
		if !m.Exported() {
			open = false
			continue
		}
		names = append(names, m.Name())
		l.emit(p, "type %s interface, %s%s", name, m.Name(), l.signature(m.Type().(*types.Signature), true))
	}
	switch {
	case !u.IsMethodSet():
		l.emit(p, "type %s %s", full, l.typ(u))
	case open:
		l.emit(p, "type %s interface { %s }", full, strings.Join(names, ", "))
	default:
		l.emit(p, "type %s interface, unexported methods", full)
	}
}

func (l *lister) params(list *types.TypeParamList) string {
	if list.Len() == 0 {
		return ""
	}
	var all []string
	for i := range list.Len() {
		all = append(all, fmt.Sprintf("$%d %s", i, l.typ(list.At(i).Constraint())))
	}
	return "[" + strings.Join(all, ", ") + "]"
}

func (l *lister) signature(s *types.Signature, generic bool) string {
	var b strings.Builder
	if generic {
		b.WriteString(l.params(s.TypeParams()))
	}
	b.WriteString("(")
	for i := range s.Params().Len() {
		if i > 0 {
			b.WriteString(", ")
		}
		t := s.Params().At(i).Type()
		if s.Variadic() && i == s.Params().Len()-1 {
			b.WriteString("..." + l.typ(t.(*types.Slice).Elem()))
		} else {
			b.WriteString(l.typ(t))
		}
	}
	b.WriteString(")")
	switch n := s.Results().Len(); n {
	case 0:
	case 1:
		b.WriteString(" " + l.typ(s.Results().At(0).Type()))
	default:
		var all []string
		for i := range n {
			all = append(all, l.typ(s.Results().At(i).Type()))
		}
		b.WriteString(" (" + strings.Join(all, ", ") + ")")
	}
	return b.String()
}

// typ writes a type without the names of parameters, and as what its aliases stand for.
func (l *lister) typ(t types.Type) string {
	switch t := types.Unalias(t).(type) {
	case *types.Basic:
		return t.Name()
	case *types.TypeParam:
		return fmt.Sprintf("$%d", t.Index())
	case *types.Named:
		return l.named(t)
	case *types.Pointer:
		return "*" + l.typ(t.Elem())
	case *types.Slice:
		return "[]" + l.typ(t.Elem())
	case *types.Array:
		return fmt.Sprintf("[%d]%s", t.Len(), l.typ(t.Elem()))
	case *types.Map:
		return "map[" + l.typ(t.Key()) + "]" + l.typ(t.Elem())
	case *types.Chan:
		return [...]string{"chan ", "chan<- ", "<-chan "}[t.Dir()] + l.typ(t.Elem())
	case *types.Signature:
		return "func" + l.signature(t, false)
	case *types.Struct:
		var all []string
		for i := range t.NumFields() {
			all = append(all, t.Field(i).Name()+" "+l.typ(t.Field(i).Type()))
		}
		return "struct{ " + strings.Join(all, "; ") + " }"
	case *types.Union:
		var all []string
		for i := range t.Len() {
			tilde := ""
			if t.Term(i).Tilde() {
				tilde = "~"
			}
			all = append(all, tilde+l.typ(t.Term(i).Type()))
		}
		return strings.Join(all, " | ")
	case *types.Interface:
		var all []string
		for i := range t.NumEmbeddeds() {
			all = append(all, l.typ(t.EmbeddedType(i)))
		}
		for i := range t.NumExplicitMethods() {
			m := t.ExplicitMethod(i)
			all = append(all, m.Name()+l.signature(m.Type().(*types.Signature), false))
		}
		if len(all) == 0 {
			return "any"
		}
		return "interface{ " + strings.Join(all, "; ") + " }"
	}
	return t.String()
}

func (l *lister) named(t *types.Named) string {
	o := t.Obj()
	name := o.Name()
	if moved := l.moved[o]; moved != "" {
		name = moved
	} else if o.Pkg() != nil {
		name = l.short(o.Pkg().Path()) + "." + name
	}
	if args := t.TypeArgs(); args.Len() > 0 {
		var all []string
		for i := range args.Len() {
			all = append(all, l.typ(args.At(i)))
		}
		name += "[" + strings.Join(all, ", ") + "]"
	}
	return name
}
