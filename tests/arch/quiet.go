package arch

import (
	"go/ast"
	"go/types"
	"slices"
)

// globalIO lists, per package, the names that use the standard streams, exit the process or use a global logger.
var globalIO = map[string][]string{
	"fmt":           {"Print", "Printf", "Println", "Scan", "Scanf", "Scanln"},
	"os":            {"Stdout", "Stderr", "Stdin", "Exit"},
	"syscall":       {"Exit", "Stdout", "Stderr"},
	"runtime/debug": {"PrintStack"},
	"log/slog": {"Default", "SetDefault", "SetLogLoggerLevel", "With", "Log", "LogAttrs", "Debug", "Info", "Warn",
		"Error", "DebugContext", "InfoContext", "WarnContext", "ErrorContext"},
	pingcapLog: {"Debug", "Info", "Warn", "Error", "Panic", "Fatal", "With", "L", "S"},
	zap:        {"L", "S", "ReplaceGlobals"},
}

// checkQuiet rejects printing and exiting in library layers. A client may write only to the logger that it was given.
func checkQuiet(p *pkg) []violation {
	if p.layer == nil || !p.layer.library {
		return nil
	}
	var violations []violation
	for _, f := range p.files {
		ast.Inspect(f.ast, func(n ast.Node) bool {
			id, ok := n.(*ast.Ident)
			if !ok {
				return true
			}
			switch obj := p.info.Uses[id].(type) {
			case *types.Builtin:
				if obj.Name() == "print" || obj.Name() == "println" {
					violations = append(violations, p.at(n, "builtin %s", obj.Name()))
				}
			case *types.Func, *types.Var:
				if obj.Pkg() != nil && obj.Parent() == obj.Pkg().Scope() &&
					slices.Contains(globalIO[obj.Pkg().Path()], obj.Name()) {
					violations = append(violations, p.at(n, "%s.%s in the library", obj.Pkg().Path(), obj.Name()))
				}
			}
			return true
		})
	}
	return violations
}
