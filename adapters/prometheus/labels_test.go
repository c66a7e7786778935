package prometheus_test

import (
	"context"
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"maps"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	metrics "github.com/tikvx/tikvx/adapters/prometheus"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/core/backoff"
	"github.com/tikvx/tikvx/ports"
)

// Users' queries and alerts select the values of labels, so a rewording of a message must not change one. UPDATE=1
// rewrites the list, which may only gain lines.
func TestLabelsKeepTheirValues(t *testing.T) {
	const path = "testdata/labels.txt"
	code := parseSource(t, "app", "internal/drive", "app/query", "core/*")
	synctest.Test(t, func(t *testing.T) {
		registry, m := prometheus.NewPedanticRegistry(), metrics.New()
		require.NoError(t, registry.Register(m))
		db, _, err := embed.Open(sim.Config{})
		require.NoError(t, err)
		defer db.Close(context.Background())
		defer m.Watch(db)()
		_, err = db.Get(t.Context(), []byte("k")) // the metrics of a store need a known store
		require.ErrorIs(t, err, tikvx.ErrNotFound)
		reportEnumerations(t.Context(), m)
		reportNames(t.Context(), m, code)

		got := labelValues(t, registry)
		if os.Getenv("UPDATE") != "" {
			require.NoError(t, os.WriteFile(path, []byte(strings.Join(got, "\n")+"\n"), 0o644))
		}
		want, err := os.ReadFile(path)
		require.NoError(t, err)
		require.Equal(t, string(want), strings.Join(got, "\n")+"\n")
	})
}

// labelValues returns a sorted line for each value of each label of each metric. It omits the IDs of stores.
func labelValues(t *testing.T, registry *prometheus.Registry) []string {
	families, err := registry.Gather()
	require.NoError(t, err)
	lines := map[string]bool{}
	for _, f := range families {
		for _, m := range f.GetMetric() {
			for _, l := range m.GetLabel() {
				value := l.GetValue()
				if _, err := strconv.Atoi(value); err == nil && l.GetName() == "store" {
					value = "ID"
				}
				lines[fmt.Sprintf("%s %s=%q", f.GetName(), l.GetName(), value)] = true
			}
		}
	}
	return slices.Sorted(maps.Keys(lines))
}

// reportEnumerations passes each value of each enumeration that becomes a label to the hooks.
func reportEnumerations(ctx context.Context, m *metrics.Metrics) {
	request := func(a ports.Attempt) { m.OnRequestEnd(ctx, ports.RequestEnd{Attempt: a}) }
	isNamed := func(v fmt.Stringer) bool { return v.String() != "invalid" && !strings.HasSuffix(v.String(), ")") }
	for i := range math.MaxUint8 {
		request(ports.Attempt{Verb: ports.VerbGet, Fault: ports.FaultKind(i)})
		request(ports.Attempt{Verb: ports.VerbGet, Cause: ports.CauseKind(i)})
		if verb := ports.Verb(i); verb != ports.VerbNone && isNamed(verb) {
			request(ports.Attempt{Verb: verb})
		}
		if code := app.Code(i); !strings.HasSuffix(code.Error(), "invalid code") {
			m.OnCallEnd(ctx, app.CallEnd{Op: "get", Err: code})
		}
		if outcome := app.Outcome(i); isNamed(outcome) {
			m.OnCommitEnd(ctx, app.CommitEnd{Outcome: outcome})
		}
		if mode := app.CommitMode(i); isNamed(mode) {
			m.OnCommitEnd(ctx, app.CommitEnd{Outcome: app.Committed, Commit: app.Commit{Mode: mode}})
		}
	}
	for kind := range backoff.Kind(backoff.Kinds) {
		m.OnPause(ctx, ports.Pause{Reason: kind.String()})
	}
	m.OnCallEnd(ctx, app.CallEnd{Op: "get", Err: errors.New("the application's own")})
	m.OnLockMet(ctx, ports.LockMet{})
	m.OnLockMet(ctx, ports.LockMet{Waited: time.Second})
}

// reportNames passes the names of calls, pauses, waits and background jobs to the hooks. These names are no
// enumerations, so it finds them in the source code.
func reportNames(ctx context.Context, m *metrics.Metrics, code *source) {
	for _, name := range code.argumentsOf(map[string]int{"observe": 2, "observeSeq": 2, "outcomeQuery": 0}, "op") {
		m.OnCallEnd(ctx, app.CallEnd{Op: name})
	}
	m.OnCallEnd(ctx, app.CallEnd{Op: "get", Cost: app.Cost{RequestUnits: 1}})
	for _, name := range code.argumentsOf(map[string]int{"Arm": 2, "Await": 2, "recordWait": 1}, "reason") {
		m.OnPause(ctx, ports.Pause{Reason: name})
	}
	for _, name := range code.argumentsOf(map[string]int{"As": 0}, "Job") {
		m.OnBackground(ctx, ports.Background{Job: name, Err: app.ErrClosed})
	}
	for name, value := range code.constants {
		if strings.HasPrefix(name, "pd") && code.files[name] == "observe_pd.go" {
			m.OnPDWait(ctx, ports.PDWait{Kind: value})
		}
	}
}

// source holds the functions and the package-level string constants of some folders, without their tests.
type source struct {
	funcs []*ast.FuncDecl
	// constants maps a constant's name to its value, and files maps it to the name of its file.
	constants, files map[string]string
}

func parseSource(t *testing.T, folders ...string) *source {
	s := &source{constants: map[string]string{}, files: map[string]string{}}
	for _, folder := range folders {
		paths, err := filepath.Glob(filepath.Join("..", "..", folder, "*.go"))
		require.NoError(t, err)
		for _, path := range paths {
			if !strings.HasSuffix(path, "_test.go") {
				s.addFile(t, path)
			}
		}
	}
	return s
}

func (s *source) addFile(t *testing.T, path string) {
	file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
	require.NoError(t, err)
	for _, decl := range file.Decls {
		if f, ok := decl.(*ast.FuncDecl); ok {
			s.funcs = append(s.funcs, f)
			continue
		}
		eachBinding(decl, func(name string, e ast.Expr) {
			if value, ok := stringLiteral(e); ok {
				s.constants[name], s.files[name] = value, filepath.Base(path)
			}
		})
	}
}

// eachBinding calls visit for each declaration and assignment below n that gives a name a value.
func eachBinding(n ast.Node, visit func(name string, value ast.Expr)) {
	ast.Inspect(n, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.ValueSpec:
			for i, value := range n.Values {
				visit(n.Names[i].Name, value)
			}
		case *ast.AssignStmt:
			for i, value := range n.Rhs {
				visit(nameOf(n.Lhs[i]), value)
			}
		}
		return true
	})
}

// nameOf returns the last identifier of an expression such as a.b.c, or "".
func nameOf(e ast.Expr) string {
	switch e := e.(type) {
	case *ast.Ident:
		return e.Name
	case *ast.SelectorExpr:
		return e.Sel.Name
	}
	return ""
}

func stringLiteral(e ast.Expr) (string, bool) {
	literal, ok := e.(*ast.BasicLit)
	if !ok || literal.Kind != token.STRING {
		return "", false
	}
	value, err := strconv.Unquote(literal.Value)
	return value, err == nil
}

// argumentsOf returns the non-empty constant strings that reach an argument of one of the functions, which maps their
// names to the argument's position, or the given field of a struct literal. It goes by names, not by types.
func (s *source) argumentsOf(functions map[string]int, field string) []string {
	x := &stringSearch{source: s, seen: map[string]bool{}, found: map[string]bool{}}
	for name, position := range functions {
		x.followArgument(name, position)
	}
	for _, f := range s.funcs {
		ast.Inspect(f, func(n ast.Node) bool {
			if kv, ok := n.(*ast.KeyValueExpr); ok && nameOf(kv.Key) == field {
				x.follow(f, kv.Value)
			}
			return true
		})
	}
	delete(x.found, "")
	return slices.Collect(maps.Keys(x.found))
}

// stringSearch follows values backwards through constants, variables and parameters.
type stringSearch struct {
	*source
	seen, found map[string]bool
}

func (x *stringSearch) followArgument(function string, position int) {
	id := fmt.Sprint(function, " ", position)
	if x.seen[id] {
		return
	}
	x.seen[id] = true
	for _, f := range x.funcs {
		ast.Inspect(f, func(n ast.Node) bool {
			var callee ast.Expr
			var args []ast.Expr
			switch n := n.(type) {
			case *ast.CallExpr:
				callee, args = n.Fun, n.Args
			case *ast.CompositeLit: // a struct literal without keys counts as a call
				callee, args = n.Type, n.Elts
			}
			if nameOf(callee) == function && position < len(args) {
				x.follow(f, args[position])
			}
			return true
		})
	}
}

// follow records the strings that the expression e in f can be.
func (x *stringSearch) follow(f *ast.FuncDecl, e ast.Expr) {
	if value, ok := stringLiteral(e); ok {
		x.found[value] = true
	}
	name := nameOf(e)
	if name == "" {
		return
	}
	x.found[x.constants[name]] = true
	eachBinding(f, func(bound string, e ast.Expr) {
		if value, ok := stringLiteral(e); ok && bound == name {
			x.found[value] = true
		}
	})
	position := 0
	for _, group := range f.Type.Params.List {
		for _, param := range group.Names {
			if param.Name == name && nameOf(group.Type) == "string" {
				x.followArgument(f.Name.Name, position)
			}
			position++
		}
	}
}
