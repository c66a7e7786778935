package arch

import (
	"maps"
	"slices"
	"strings"
)

// surface lists the library's packages that other modules can import, apart from those in core.
var surface = []string{
	".",
	"adapters/clock", "adapters/debug", "adapters/grpc", "adapters/otel", "adapters/pd", "adapters/prometheus",
	"adapters/sim", "adapters/sim/control", "adapters/sim/embed", "adapters/sim/explore", "adapters/sim/explore/ledger",
	"adapters/sim/mvcc", "adapters/sim/serve", "adapters/sim/simtest", "adapters/sim/view",
	"app", "app/audit", "app/backup", "app/dump", "app/feed", "app/lease", "app/query", "app/record", "app/table",
	"app/tuple",
	"ports", "ports/enum", "ports/porttest", "ports/redact",
}

// importable returns the packages that must be in [surface]. Commands, examples and tests are no part of the library.
func importable(pkgs map[string]*pkg) []string {
	var paths []string
	for _, p := range pkgs {
		folders := strings.Split(p.path, "/")
		exempt := slices.Contains([]string{"core", "cmd", "examples", "proptest", "tests"}, folders[0])
		if !exempt && len(p.files) > 0 && !slices.Contains(folders, "internal") {
			paths = append(paths, p.path)
		}
	}
	return paths
}

// unshared maps each package of the top-level internal that only one other top-level folder imports to that folder.
// Tests count as importers, since they cannot import another folder's internal either.
func unshared(trees ...map[string]*pkg) map[string]string {
	users := map[string]map[string]bool{}
	for _, pkgs := range trees {
		for _, p := range pkgs {
			folder, _, _ := strings.Cut(p.path, "/")
			for _, f := range slices.Concat(p.files, p.tests) {
				for _, spec := range f.ast.Imports {
					own, ok := ownPath(strings.Trim(spec.Path.Value, "\"`"))
					if !ok || !within(own, "internal") || own == p.path {
						continue
					}
					if users[own] == nil {
						users[own] = map[string]bool{}
					}
					users[own][folder] = true
				}
			}
		}
	}
	sole := map[string]string{}
	for path, folders := range users {
		if len(folders) == 1 && !folders["internal"] && !folders["."] {
			sole[path] = slices.Collect(maps.Keys(folders))[0]
		}
	}
	return sole
}

// checkDeprecated rejects deprecation notices. A name that is replaced goes, with a step in the changelog. The module
// clientgo is exempt, because it has client-go's names.
func checkDeprecated(p *pkg) []violation {
	if within(p.path, "clientgo") {
		return nil
	}
	var violations []violation
	for _, f := range p.files {
		for _, group := range f.ast.Comments {
			if strings.Contains("\n"+group.Text(), "\nDeprecated:") {
				violations = append(violations, p.at(group, "delete the name, and give the step in CHANGELOG.md"))
			}
		}
	}
	return violations
}
