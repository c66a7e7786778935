// Command docs checks the pages of the project: their code is compiled and run, their links lead somewhere, and the
// page for users of client-go names every function and method of it, and nothing that does not exist here. It also
// checks that examples call every method for administration and for raw keys.
package main

import (
	_ "embed"
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"

	"github.com/tikvx/tikvx"
)

//go:embed clientgo.txt
var clientGo string

func main() {
	packages, err := blocks(".")
	if err != nil {
		fmt.Fprintln(os.Stderr, "docs:", err)
		os.Exit(1)
	}
	args := []string{"test", "-run", "^(Example|TestPages|TestExamples)", "."}
	test := exec.Command("go", append(args, packages...)...)
	if out, err := test.CombinedOutput(); err != nil {
		fmt.Fprintf(os.Stderr, "docs: %s\n", out)
		os.Exit(1)
	}
	pages, err := filepath.Glob("docs/*.md")
	if err == nil {
		err = examples(".")
	}
	if err == nil {
		var known, covered int
		if known, covered, err = migration("docs/migration.md", "."); err == nil {
			fmt.Printf("docs: ok pages=%d names=%d/%d\n", len(pages)+2, covered, known) // README and decisions
			return
		}
	}
	fmt.Fprintln(os.Stderr, "docs:", err)
	os.Exit(1)
}

// migration compares a page with client-go's list and with the packages of a folder.
func migration(page, root string) (known, covered int, err error) {
	text, err := os.ReadFile(page)
	if err != nil {
		return 0, 0, err
	}
	ours, err := exported(root)
	if err != nil {
		return 0, 0, err
	}
	names := strings.Split(strings.TrimSpace(clientGo), "\n")
	names = slices.DeleteFunc(names, func(line string) bool { return line[0] == '#' })
	var problems []error
	found := map[string]bool{}
	code := regexp.MustCompile("`([^`]+)`")
	for _, row := range regexp.MustCompile(`(?m)^\| (.*) \| (.*) \|$`).FindAllStringSubmatch(string(text), -1) {
		for _, theirs := range code.FindAllStringSubmatch(row[1], -1) {
			pattern := regexp.MustCompile("^" + strings.ReplaceAll(regexp.QuoteMeta(theirs[1]), `\*`, ".*") + "$")
			hits := 0
			for _, name := range names {
				if pattern.MatchString(name) {
					found[name] = true
					hits++
				}
			}
			if hits == 0 {
				problems = append(problems, fmt.Errorf("client-go has no %s", theirs[1]))
			}
		}
		for _, name := range code.FindAllStringSubmatch(row[2], -1) {
			if !exists(name[1], ours) {
				problems = append(problems, fmt.Errorf("there is no %s", name[1]))
			}
		}
	}
	for _, name := range names {
		if !found[name] {
			problems = append(problems, fmt.Errorf("%s is not on the page", name))
		}
	}
	return len(names), len(found), errors.Join(problems...)
}

// receivers are the types behind the names of variables that the pages use.
var receivers = map[string]reflect.Type{
	"db": reflect.TypeFor[*tikvx.Client](), "tx": reflect.TypeFor[*tikvx.Txn](),
	"snap": reflect.TypeFor[*tikvx.Snapshot](), "raw": reflect.TypeFor[*tikvx.Raw](),
	"ts":         reflect.TypeFor[tikvx.Timestamp](),
	"db.Admin()": reflect.TypeFor[*tikvx.Admin](),
}

// exists reports whether a name of the page does. Names of other packages do.
func exists(name string, ours map[string]bool) bool {
	of, member := name[:strings.LastIndex(name, ".")+1], name[strings.LastIndex(name, ".")+1:]
	of = strings.TrimSuffix(of, ".")
	if of == "tikvx" {
		return ours[member]
	}
	typ, ok := receivers[of]
	if !ok {
		return of == "errors" || strings.HasPrefix(name, "adapters/")
	}
	_, ok = typ.MethodByName(member)
	return ok
}

// exported returns the names that the package of a folder exports.
func exported(folder string) (map[string]bool, error) {
	files, err := filepath.Glob(filepath.Join(folder, "*.go"))
	if err != nil {
		return nil, err
	}
	names := map[string]bool{}
	for _, file := range files {
		if strings.HasSuffix(file, "_test.go") {
			continue
		}
		tree, err := parser.ParseFile(token.NewFileSet(), file, nil, 0)
		if err != nil {
			return nil, err
		}
		ast.Inspect(tree, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.FuncDecl:
				names[n.Name.Name] = n.Recv == nil
				return false
			case *ast.TypeSpec:
				names[n.Name.Name] = true
				return false
			case *ast.ValueSpec:
				for _, name := range n.Names {
					names[name.Name] = true
				}
			}
			return true
		})
	}
	return names, nil
}
