package main

import (
	_ "embed"
	"fmt"
	"path"
	"slices"
	"strings"
	"unicode"
)

//go:embed clientgo.txt
var clientGoList string

// upstreamName is an exported name of client-go, such as "kv.NextKey" or "rawkv.Client.Get".
type upstreamName struct {
	// kind is "func" (also for a method), "type", "const", "var" or "field". standing is "public", "internal",
	// "deprecated" or "removed".
	name, kind, standing string
}

// upstreamAPI holds the exported names of client-go.
type upstreamAPI []upstreamName

// parseUpstreamAPI reads a list in the format of clientgo.txt.
func parseUpstreamAPI(list string) (upstreamAPI, error) {
	var api upstreamAPI
	for line := range strings.Lines(list) {
		switch f := strings.Fields(line); {
		case len(f) == 0 || f[0] == "#":
		case len(f) == 3:
			api = append(api, upstreamName{f[0], f[1], f[2]})
		default:
			return nil, fmt.Errorf("malformed name of client-go: %q", line)
		}
	}
	return api, nil
}

// find returns the names that a pattern of the migration page matches. A member may omit its package. A * stands for
// any text within one part of a name. A part that is only a * matches no function, so that no row answers for
// functions that its author has not looked at.
func (api upstreamAPI) find(pattern string) (found []upstreamName) {
	if unicode.IsUpper(rune(pattern[0])) {
		pattern = "*." + pattern
	}
	dots := strings.Count(pattern, ".")
	_, member := splitName(pattern)
	stem, _, _ := strings.Cut(member, "*")
	for _, n := range api {
		if !strings.Contains(n.name, stem) || strings.Count(n.name, ".") != dots || member == "*" && n.kind == "func" {
			continue
		}
		if ok, _ := path.Match(pattern, n.name); ok {
			found = append(found, n)
		}
	}
	return found
}

// inOnePackage reports whether all names belong to the same package.
func inOnePackage(names []upstreamName) bool {
	return !slices.ContainsFunc(names, func(n upstreamName) bool {
		pkg, _, _ := strings.Cut(n.name, ".")
		return !strings.HasPrefix(names[0].name, pkg+".")
	})
}

// splitName splits a name at its last dot. The qualifier is empty if there is no dot.
func splitName(name string) (qualifier, member string) {
	i := strings.LastIndex(name, ".")
	return name[:max(i, 0)], name[i+1:]
}
