// Command docs checks the project's documentation:
//
//   - The Go code in the pages is compiled and run.
//   - The tikvx commands in the pages run against "tikvx serve". Blocks that are marked as not run are listed.
//   - Links refer to existing files.
//   - The migration guide lists every function and method of client-go, and only replacements that exist.
//   - The examples call every method of Admin and Raw.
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
	if err := check(); err != nil {
		fmt.Fprintln(os.Stderr, "docs:", err)
		os.Exit(1)
	}
}

// check runs all checks in the current directory, and prints a summary.
func check() error {
	packages, err := checkCodeBlocks(".")
	if err != nil {
		return err
	}
	for _, args := range [][]string{
		append([]string{"test", "-run", "^(Example|TestPages|TestExamples)", "."}, packages...),
		{"test", "./cmd/tikvx", "-run", "Of(Pages|Readme|Help)$|^TestReference", "-pages", "."},
	} {
		if out, err := exec.Command("go", args...).CombinedOutput(); err != nil {
			return fmt.Errorf("%w\n%s", err, out)
		}
	}
	if err := checkExampleCoverage("."); err != nil {
		return err
	}
	known, covered, err := checkMigrationGuide("docs/migration.md", ".")
	if err != nil {
		return err
	}
	pages, notRun, err := listNotRun(os.DirFS("."))
	if err != nil {
		return err
	}
	for _, block := range notRun {
		fmt.Println("docs: not run:", block)
	}
	fmt.Printf("docs: ok pages=%d names=%d/%d\n", pages, covered, known)
	return nil
}

// checkMigrationGuide compares the guide at page with the list of client-go's names and with the package in root. It
// returns the number of client-go's names, and how many of them the guide covers.
func checkMigrationGuide(page, root string) (known, covered int, err error) {
	text, err := os.ReadFile(page)
	if err != nil {
		return 0, 0, err
	}
	rootNames, err := exportedNames(root)
	if err != nil {
		return 0, 0, err
	}
	names := strings.Split(strings.TrimSpace(clientGo), "\n")
	names = slices.DeleteFunc(names, func(line string) bool { return line[0] == '#' })
	var problems []error
	found := map[string]bool{}
	code := regexp.MustCompile("`([^`]+)`")
	for _, row := range regexp.MustCompile(`(?m)^\| (.*) \| (.*) \|$`).FindAllStringSubmatch(string(text), -1) {
		for _, clientGoName := range code.FindAllStringSubmatch(row[1], -1) {
			pattern := regexp.MustCompile("^" + strings.ReplaceAll(regexp.QuoteMeta(clientGoName[1]), `\*`, ".*") + "$")
			hits := 0
			for _, name := range names {
				if pattern.MatchString(name) {
					found[name] = true
					hits++
				}
			}
			if hits == 0 {
				problems = append(problems, fmt.Errorf("client-go has no %s", clientGoName[1]))
			}
		}
		for _, name := range code.FindAllStringSubmatch(row[2], -1) {
			if !nameExists(name[1], rootNames) {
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

// receivers maps the variable names that the guide uses to their types.
var receivers = map[string]reflect.Type{
	"db": reflect.TypeFor[*tikvx.Client](), "tx": reflect.TypeFor[*tikvx.Txn](),
	"snap": reflect.TypeFor[*tikvx.Snapshot](), "raw": reflect.TypeFor[*tikvx.Raw](),
	"ts":         reflect.TypeFor[tikvx.Timestamp](),
	"db.Admin()": reflect.TypeFor[*tikvx.Admin](),
}

// nameExists reports whether the root package has a name that the guide mentions. Names in package errors and in the
// adapters are accepted unchecked.
func nameExists(name string, rootNames map[string]bool) bool {
	qualifier, member := name[:strings.LastIndex(name, ".")+1], name[strings.LastIndex(name, ".")+1:]
	qualifier = strings.TrimSuffix(qualifier, ".")
	if qualifier == "tikvx" {
		return rootNames[member]
	}
	typ, ok := receivers[qualifier]
	if !ok {
		return qualifier == "errors" || strings.HasPrefix(name, "adapters/")
	}
	_, ok = typ.MethodByName(member)
	return ok
}

// exportedNames returns the package-level names of the package in folder.
func exportedNames(folder string) (map[string]bool, error) {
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
