package main

import (
	"embed"
	"fmt"
	"io/fs"
	"regexp"
	"slices"
	"strings"
)

// supported names the versions of Go that the edits are known to match.
const supported = "Go 1.25, 1.26 and 1.27"

// added has the files that the overlay adds to the standard library. They hold the logic, which the edits call.
//
//go:embed _added
var added embed.FS

// edit replaces each match of a regular expression in the files that some patterns name. It keeps line numbers.
type edit struct{ files, anchor, replacement string }

var edits = slices.Concat(repeatEdits, startEdits, networkEdits, processEdits)

// repeatEdits make a run repeat.
var repeatEdits = []edit{
	// The goroutines of a run take turns.
	{"runtime/runtime2.go", `\bbubble +\*synctestBubble`, `$0; sim simGoroutine`},
	{"runtime/synctest.go", `synctestBubble struct \{`, `$0 sim *SimRun;`},
	{"runtime/synctest.go", `\) changegstatus\(.*\{`, `$0 bubble.sim.onStatus(gp, newval);`},
	{"runtime/synctest.go", `\) maybeWakeLocked\(.*\{`, `$0 bubble.sim.dispatch();`},
	{"runtime/proc.go", `func runqput\(.*\{`, `$0 if simEnqueue(gp) { return };`},
	{"runtime/proc.go", `func Gosched\(.*\{`, `$0 if simYield(sys.GetCallerPC()) { return };`},
	{"runtime/proc.go", `newg\.goid = \S+`, `$0; simNumber(newg, callergp)`},

	// They queue for mutexes in virtual time.
	{"sync/mutex.go sync/rwmutex.go", `(Mutex\) |\.w\.)(\w*[Ll]ock\()`, `${1}real$2`},

	// Each run begins with empty pools.
	{"sync/pool.go", `(Pool\) )(Get|Put)\(`, `${1}real$2(`},

	// Random choices come from the seed.
	{"runtime/select.go", `cheaprandn\(`, `simSelect(`},
	{"math/rand/rand.go", `runtime\.rand\n`, "runtime.simMathRand\n"},
	{"math/rand/v2/rand.go", `runtime\.rand\n`, "runtime.simMathRand\n"},
	{"crypto/internal/sysrand/rand.go", `func Read\(.*\{`, `$0 if simRead(b) { return };`},

	// A timer gets its rank when it is made. Go draws it when a select starts its timers, in the order of addresses.
	{"runtime/time.go", `isFake = true`, `$0; t.rand = uint32(simDraw(simTimers))`},
	{"runtime/time.go", `\S+ = cheaprand\(\)`, `if SimCurrent() == nil { $0 }`},

	// A key has the same hash in each map and process, and the seed decides where each range begins.
	{"runtime/alg.go internal/runtime/maps/*.go", `(\] = \S*)bootstrapRand\(\)`, `${1}(uint64(i+1) * 0x9e3779b97f4a7c15)`},
	{"internal/runtime/maps/*.go", `, m\.seed\b`, `, 0`},
	{"internal/runtime/maps/table.go", `(Offset = )rand\(\)`, `${1}simOffset(&typ.Type, m.used)`},
	{"internal/sync/hashtriemap.go", `, ht\.seed\b`, `, 0`},
	{"internal/sync/hashtriemap.go", `(?s)(\) iter\(.*?)(for j .*?\{)`,
		`${1}x := int(simOrder() % nChildren); $2 j ^= x;`},

	// A context numbers its children, and cancels them in that order.
	{"context/context.go", `(children +map\[canceler\])\S+`, `born uint64; ${1}uint64`},
	{"context/context.go", `(?s)(make\(map\[canceler\])[^)]+(.*?\[child\] = )\S+`, `${1}uint64${2}p.born; p.born++`},
	{"context/context.go", `range (c\.children)`, `range simChildren($1)`},
}

// derive returns the overlay's files by their paths in src, the source of the standard library.
func derive(src fs.FS) (map[string][]byte, error) {
	files := map[string][]byte{}
	for _, e := range edits {
		if err := e.apply(src, files); err != nil {
			return nil, err
		}
	}
	err := fs.WalkDir(added, ".", func(name string, entry fs.DirEntry, err error) error {
		if err == nil && !entry.IsDir() {
			files[strings.TrimPrefix(name, "_added/")], err = added.ReadFile(name)
		}
		return err
	})
	return files, err
}

// apply stores the files that the edit changes in edited. It fails if there is none.
func (e edit) apply(src fs.FS, edited map[string][]byte) error {
	anchor, matched := regexp.MustCompile(e.anchor), false
	for pattern := range strings.FieldsSeq(e.files) {
		names, err := fs.Glob(src, pattern)
		if err != nil {
			return err
		}
		for _, name := range names {
			text, found := edited[name]
			if !found {
				if text, err = fs.ReadFile(src, name); err != nil {
					return err
				}
			}
			if anchor.Match(text) {
				edited[name] = anchor.ReplaceAll(text, []byte(e.replacement))
				matched = true
			}
		}
	}
	if !matched {
		return fmt.Errorf("nothing in %s matches %#q; this command supports %s, which GOTOOLCHAIN can select",
			e.files, e.anchor, supported)
	}
	return nil
}
