package main

import (
	"go/ast"
	"regexp"
	"slices"
	"strings"
)

// engineNames lists the types, functions and constants of app that only query engines need, in the notation of
// subjects. The root package has no alias for them, and its page links to package app instead.
var engineNames = []string{
	// Transactions.
	"LockAt Write Marks Unchanged... ValidUntil AlsoValidUntil OnMemory TxnLimits Assertions",

	// Interceptors.
	"AdmitHook TaskID TraceID TraceImmediately...",
}

// engineMethods lists the methods that only query engines need, of the types in subjects, as "Type.Method". The page
// shows them last. Their parameters and results may have types that the root package does not export.
var engineMethods = []string{
	// Transactions.
	"Txn.Snapshot", "Txn.Written", "Txn.Writes", "Txn.Mark", "Savepoint.Writes", "Savepoint.Before",

	// Requests of one's own.
	"Store.Engine", "Verb.Opaque",

	// Details of a cost.
	"Work.Add", "Work.Less",
}

// groupsOf returns the method groups of a type, in the order in which the page shows them.
func groupsOf(typ string) []methodGroup {
	var names []string
	for _, method := range engineMethods {
		if name, found := strings.CutPrefix(method, typ+"."); found {
			names = append(names, name)
		}
	}
	if names == nil {
		return methodGroups[typ]
	}
	return append(slices.Clone(methodGroups[typ]), methodGroup{"for query engines", strings.Join(names, " ")})
}

// bareName matches an exported name that no package qualifies. The groups are the preceding character and the name.
var bareName = regexp.MustCompile(`([^.\w])([A-Z]\w*)`)

// qualify prefixes the types of pkg in a signature with their package, if the root package does not export them.
func (p *page) qualify(pkg, signature string) string {
	return bareName.ReplaceAllStringFunc(signature, func(match string) string {
		before, name := match[:1], match[1:]
		if d := p.decls[symbol{pkg, name}]; d != nil && p.rootName(d) == "" {
			if _, isType := d.node.(*ast.TypeSpec); isType {
				return before + d.symbol.String()
			}
		}
		return match
	})
}
