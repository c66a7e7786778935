package main

import (
	"errors"
	"fmt"
	"io/fs"
	"regexp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

const (
	// comparisonPage compares the two clients.
	comparisonPage = "docs/migration.md"
	// migrationPage is the guide to porting.
	migrationPage = "clientgo/README.md"
	// namesPage has the tables of client-go's names.
	namesPage = "clientgo/client-go-names.md"
	// mappingHeader begins each table whose rows answer for names of client-go.
	mappingHeader = "| client-go | tikvx |"
	// maxRowNames and maxCellLength, in characters, keep a table row from becoming a paragraph.
	maxRowNames, maxCellLength = 8, 170
)

// mainTypes are the types of client-go whose members must be named one by one. Any other type answers for its members.
var mainTypes = []string{
	"config.Config", "config.TiKVClient", "oracle.Oracle", "rawkv.Client", "tikv.KVStore", "tikv.MemBuffer",
	"tikv.RegionCache", "transaction.KVTxn", "txnlock.LockResolver", "txnsnapshot.KVSnapshot",
}

// standardPackages are the packages of Go's library that the pages refer to. Their names are not checked.
var standardPackages = []string{"binary", "bytes", "context", "errors", "math", "slices", "time"}

// verdict is the kind of a row's answer.
type verdict string

const (
	// replaced rows name something to use. unreplaced rows begin with "None: " or "Not needed: ", and give a reason.
	replaced   verdict = "replaced"
	unreplaced verdict = "unreplaced"
	// These rows begin with "Deprecated there" and "Internal there". The values are standings in clientgo.txt.
	deprecated verdict = "deprecated"
	internal   verdict = "internal"
)

var (
	codeSpan     = regexp.MustCompile("`([^`]+)`")
	dottedName   = regexp.MustCompile(`[A-Za-z*][\w*]*(\.[\w*]+)*`)
	withoutMatch = regexp.MustCompile(`^(None|Not needed): \S+ \S+ \S+`)
)

// migrationCheck compares the migration pages with the names of client-go and with those of this project.
type migrationCheck struct {
	upstream upstreamAPI
	own      ownAPI
	// page is the path of the page that is being checked.
	page string
	// verdicts has the verdict of the first row that names each name of client-go.
	verdicts map[string]verdict
	problems []error
}

// checkMigrationPages checks the three pages in a source tree against a list in the format of clientgo.txt, and
// returns a summary.
func checkMigrationPages(files fs.FS, list string) (string, error) {
	upstream, errList := parseUpstreamAPI(list)
	own, errOwn := loadOwnAPI(files)
	if err := errors.Join(errList, errOwn); err != nil {
		return "", err
	}
	c := migrationCheck{upstream: upstream, own: own, verdicts: map[string]verdict{}}
	for _, page := range []string{comparisonPage, migrationPage, namesPage} {
		text, err := fs.ReadFile(files, page)
		if err != nil {
			return "", err
		}
		c.page = page
		c.checkPage(string(text))
	}
	functions, counts := 0, map[verdict]int{}
	for _, n := range upstream {
		v := c.verdictOf(n.name)
		if v == "" {
			c.failf("%s has no row", n.name)
		}
		if n.kind == "func" {
			functions++
			counts[v]++
		}
	}
	summary := fmt.Sprintf("names=%d functions=%d (replaced=%d unreplaced=%d deprecated=%d internal=%d)",
		len(upstream), functions, counts[replaced], counts[unreplaced], counts[deprecated], counts[internal])
	return summary, errors.Join(c.problems...)
}

func (c *migrationCheck) failf(format string, args ...any) {
	c.problems = append(c.problems, fmt.Errorf(c.page+": "+format, args...))
}

// verdictOf returns the verdict on a name or else on its type, or "" if there is none.
func (c *migrationCheck) verdictOf(name string) verdict {
	if typ, _ := splitName(name); c.verdicts[name] == "" && !slices.Contains(mainTypes, typ) {
		return c.verdicts[typ]
	}
	return c.verdicts[name]
}

func (c *migrationCheck) checkPage(text string) {
	inCode, inMapping := false, false
	for line := range strings.Lines(text) {
		line = strings.TrimSpace(line)
		cells := strings.Split(strings.Trim(line, "| "), " | ")
		inTable := strings.HasPrefix(line, "|")
		if inTable && slices.ContainsFunc(cells[1:], tooLong) {
			c.failf("a cell has more than %d characters: %s", maxCellLength, line)
		}
		switch {
		case strings.HasPrefix(line, "```"):
			inCode = !inCode
		case inCode || strings.HasPrefix(line, "|--"):
		case line == mappingHeader:
			inMapping = true
		case inMapping && inTable:
			c.checkRow(cells[0], strings.Join(cells[1:], " "))
		default:
			inMapping = false
			c.checkNames(line, true)
		}
	}
}

func tooLong(cell string) bool { return utf8.RuneCountInString(cell) > maxCellLength }

// checkRow checks one row of a mapping, and records its verdict.
func (c *migrationCheck) checkRow(theirs, answer string) {
	v := c.judge(answer)
	if v == "" {
		c.failf("the row of %s names nothing to use, and gives no reason", theirs)
	}
	patterns := namesIn(theirs)
	if len(patterns) == 0 || len(patterns) > maxRowNames {
		c.failf("a row needs 1 to %d names of client-go: %s", maxRowNames, theirs)
	}
	qualifier := ""
	for _, pattern := range patterns {
		if !strings.Contains(pattern, ".") {
			pattern = qualifier + "." + pattern
		}
		qualifier, _ = splitName(pattern)
		found := c.upstream.find(pattern)
		if len(found) == 0 || !inOnePackage(found) {
			c.failf("%s matches no name of client-go, or names of several packages", pattern)
		}
		for _, n := range found {
			if (v == deprecated || v == internal) && n.standing != string(v) {
				c.failf("%s is %s in client-go, not %s", n.name, n.standing, v)
			}
			if c.verdicts[n.name] == "" {
				c.verdicts[n.name] = v
			}
		}
	}
}

// judge checks the names in an answer, and returns its verdict, or "" if it answers nothing.
func (c *migrationCheck) judge(answer string) verdict {
	names := c.checkNames(answer, false)
	switch {
	case strings.HasPrefix(answer, "Deprecated there"):
		return deprecated
	case strings.HasPrefix(answer, "Internal there"):
		return internal
	case withoutMatch.MatchString(answer):
		return unreplaced
	case names > 0:
		return replaced
	}
	return ""
}

// checkNames checks that the names in a text exist, and returns their number. Only prose may name those of client-go.
// A name that begins with a capital has the qualifier of the name before it, or belongs to package tikvx.
func (c *migrationCheck) checkNames(text string, prose bool) int {
	names, qualifier := namesIn(text), ""
	for _, name := range names {
		if pkg, _ := splitName(name); slices.Contains(standardPackages, pkg) {
			continue
		}
		candidates := []string{name, qualifier + "." + name, "tikvx." + name}
		i := slices.IndexFunc(candidates, func(name string) bool {
			return c.own.has(name) || prose && len(c.upstream.find(name)) > 0
		})
		if i < 0 {
			c.failf("there is no %s: %s", name, text)
			continue
		}
		qualifier, _ = splitName(candidates[i])
	}
	return len(names)
}

// namesIn returns the Go names in the code spans of a text, except for variables and keywords. A span that begins with
// a quote has no names.
func namesIn(text string) (names []string) {
	for _, span := range codeSpan.FindAllStringSubmatch(text, -1) {
		if span[1][0] == '"' {
			continue
		}
		for _, name := range dottedName.FindAllString(span[1], -1) {
			if strings.Contains(name, ".") || name != "*" && !unicode.IsLower(rune(name[0])) {
				names = append(names, name)
			}
		}
	}
	return names
}
