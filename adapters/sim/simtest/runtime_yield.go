package simtest

import (
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
)

// yieldAtLocks lets the seed pick the next goroutine before the main module's code calls a Lock or a method of an
// atomic type, if the run's mode says so. No virtual time passes. The world goroutine, which must be the caller, never
// yields. Nor do the test and its tasks, since they may share variables without synchronization.
func (w *World) yieldAtLocks() {
	if !w.mode.yields {
		return
	}
	module := mainModule()
	w.sched.runtime.KeepTurn()
	w.sched.runtime.SetYield(func(skip int) bool { return callerInModule(skip+1, module) != 0 })
}

// callerInModule returns the program counter of the frame that lies skip frames above the caller, or 0 if its function
// does not belong to the module.
func callerInModule(skip int, module string) uintptr {
	var pc [1]uintptr
	if runtime.Callers(skip+2, pc[:]) == 0 || !isOfModule(runtime.FuncForPC(pc[0]-1).Name(), module) {
		return 0
	}
	return pc[0]
}

// mainModule returns the path of the main module, or "".
func mainModule() string {
	if build, known := debug.ReadBuildInfo(); known {
		return build.Main.Path
	}
	return ""
}

// isOfModule reports whether a function belongs to a module. Of this module, only tests and examples count.
func isOfModule(function, module string) bool {
	rest, found := strings.CutPrefix(strings.ReplaceAll(function, "%2e", "."), module)
	prefixes := []string{".", "/", "_test."}
	switch module {
	case "github.com/tikvx/tikvx":
		prefixes = []string{"/tests/", "/examples/"}
	case "github.com/tikv/client-go/v2":
		prefixes = []string{"_test."}
	}
	return found && slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(rest, prefix) })
}
