package arch

import (
	"maps"
	"slices"
)

// node is a package as `go list` reports it.
type node struct {
	ImportPath string
	Dir        string
	Standard   bool
	Module     *struct{ Path string }
	Imports    []string
	Export     string
	// The package's files by kind. IgnoredGoFiles are excluded by a build constraint.
	GoFiles, CgoFiles, TestGoFiles, XTestGoFiles, IgnoredGoFiles []string
}

// graph maps import paths to packages.
type graph map[string]*node

// closure returns the matching packages and their transitive imports.
func (g graph) closure(match func(*node) bool) map[string]*node {
	reached := map[string]*node{}
	var visit func(path string)
	visit = func(path string) {
		n := g[path]
		if n == nil || reached[path] != nil {
			return
		}
		reached[path] = n
		for _, next := range n.Imports {
			visit(next)
		}
	}
	for path, n := range g {
		if match(n) {
			visit(path)
		}
	}
	return reached
}

// foreignModules returns the external modules that the packages belong to.
func foreignModules(packages map[string]*node) []string {
	set := map[string]bool{}
	for _, n := range packages {
		if n.Module != nil && n.Module.Path != module {
			set[n.Module.Path] = true
		}
	}
	return slices.Sorted(maps.Keys(set))
}

// directDeps are the only modules that the root package may depend on directly.
var directDeps = []string{kvproto, grpc, pdClient}

// extraModules returns the modules that the root package depends on and that directDeps do not already require.
func extraModules(g graph) []string {
	all := g.closure(func(n *node) bool { return n.ImportPath == module })
	required := graph(all).closure(func(n *node) bool {
		return n.Module != nil && slices.Contains(directDeps, n.Module.Path)
	})
	allowed := foreignModules(required)
	return slices.DeleteFunc(foreignModules(all), func(m string) bool { return slices.Contains(allowed, m) })
}

// innerLayerDeps returns the external modules that ports, core and app depend on. There must be none. The imports of
// x/text in internal/textfile do not count.
func innerLayerDeps(g graph) []string {
	if n := g[module+"/internal/textfile"]; n != nil {
		textfile := *n
		textfile.Imports = slices.DeleteFunc(slices.Clone(n.Imports), func(path string) bool { return within(path, xText) })
		g = maps.Clone(g)
		g[n.ImportPath] = &textfile
	}
	return foreignModules(g.closure(func(n *node) bool {
		own, ok := ownPath(n.ImportPath)
		return ok && slices.ContainsFunc([]string{"ports", "core", "app"}, func(l string) bool { return within(own, l) })
	}))
}
