package parity

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
)

// catalog looks up the tests that the ledger names, in the source tree below root.
type catalog struct {
	root    string
	folders map[string]*testIndex
}

// testIndex holds the declarations of one folder's test files.
type testIndex struct {
	// tests is the set of test names. scriptDirs maps a test to the folder of scripts that it runs, if any.
	tests      map[string]bool
	scriptDirs map[string]string
	// literals is the set of all string literals, which includes the names of subtests.
	literals map[string]bool
}

func newCatalog(root string) *catalog { return &catalog{root: root, folders: map[string]*testIndex{}} }

// namePattern matches a test reference in the ledger: folder, test, subtest or script, and the opening words of a
// conversation (a commented group of commands in a script).
var namePattern = regexp.MustCompile(`^\./([\w/-]*)\.((?:Test|Fuzz|Example|Benchmark)\w*)(?:/([^#]+))?(?:#(.+))?$`)

// checkName returns an error message if a test reference does not resolve, and "" if it does.
func (c *catalog) checkName(name string) string {
	m := namePattern.FindStringSubmatch(name)
	if m == nil {
		return fmt.Sprintf("%q names nothing", name)
	}
	folder, test, part, opening := path.Clean(m[1]), m[2], m[3], m[4]
	s, err := c.index(folder)
	switch {
	case err != nil:
		return err.Error()
	case !s.tests[test]:
		return fmt.Sprintf("./%s.%s does not exist", folder, test)
	case s.scriptDirs[test] != "":
		return checkConversation(name, filepath.Join(c.root, folder, s.scriptDirs[test], part), opening)
	case opening != "":
		return name + ": the test plays no scripts"
	case part != "" && !s.literals[part] && !c.hasContractCase(part):
		return name + ": no such case"
	}
	return ""
}

// hasContractCase reports whether ports/porttest, the contract suite that every adapter runs, has a case with this
// name.
func (c *catalog) hasContractCase(name string) bool {
	s, err := c.index("ports/porttest")
	return err == nil && s.literals[name]
}

// checkConversation returns an error message unless exactly one comment of the script starts with opening.
func checkConversation(name, script, opening string) string {
	if opening == "" {
		return name + " plays scripts: name a conversation"
	}
	text, err := os.ReadFile(script)
	if err != nil {
		return name + ": no such script"
	}
	n := 0
	for _, c := range comments(string(text)) {
		if strings.HasPrefix(c, opening) {
			n++
		}
	}
	if n != 1 {
		return fmt.Sprintf("%s: %d conversations begin so", name, n)
	}
	return ""
}

// comments returns the comments of a script, each joined into one line.
func comments(script string) []string {
	var all []string
	inComment := false
	for line := range strings.Lines(script) {
		words, isComment := strings.CutPrefix(strings.TrimSpace(line), "# ")
		switch {
		case isComment && inComment:
			all[len(all)-1] += " " + words
		case isComment:
			all = append(all, words)
		}
		inComment = isComment
	}
	return all
}

// index parses the test files of a folder, and caches the result. A missing folder has no tests.
func (c *catalog) index(name string) (*testIndex, error) {
	if s := c.folders[name]; s != nil {
		return s, nil
	}
	s := &testIndex{tests: map[string]bool{}, scriptDirs: map[string]string{}, literals: map[string]bool{}}
	pattern := "*_test.go"
	if name == "ports/porttest" {
		pattern = "*.go"
	}
	files, err := filepath.Glob(filepath.Join(c.root, name, pattern))
	if err != nil {
		return nil, err
	}
	for _, file := range files {
		parsed, err := parser.ParseFile(token.NewFileSet(), file, nil, parser.SkipObjectResolution)
		if err != nil {
			return nil, err
		}
		s.addFile(parsed)
	}
	c.folders[name] = s
	return s, nil
}

var testName = regexp.MustCompile(`^(Test|Fuzz|Example|Benchmark)([^a-z]|$)`)

// addFile adds the tests and string literals of one file.
func (s *testIndex) addFile(file *ast.File) {
	for _, decl := range file.Decls {
		fn, ok := decl.(*ast.FuncDecl)
		if ok && fn.Recv == nil && testName.MatchString(fn.Name.Name) {
			s.tests[fn.Name.Name] = true
			s.scriptDirs[fn.Name.Name] = scriptsOf(fn)
		}
	}
	forEachLiteral(file, func(text string) { s.literals[text] = true })
}

// scriptsOf returns the folder of scripts that a test refers to, or "" if there is none.
func scriptsOf(fn *ast.FuncDecl) (folder string) {
	forEachLiteral(fn, func(text string) {
		if (text == "testdata" || strings.HasPrefix(text, "testdata/")) && path.Ext(text) == "" {
			folder = text
		}
	})
	return folder
}

// forEachLiteral calls f with every string literal below a syntax node.
func forEachLiteral(node ast.Node, f func(text string)) {
	ast.Inspect(node, func(n ast.Node) bool {
		if lit, ok := n.(*ast.BasicLit); ok && lit.Kind == token.STRING {
			if text, err := strconv.Unquote(lit.Value); err == nil {
				f(text)
			}
		}
		return true
	})
}
