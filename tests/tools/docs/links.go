package main

import (
	"errors"
	"fmt"
	"go/scanner"
	"go/token"
	"io/fs"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// ownURL is the prefix of a URL that leads to a file of this repository.
const ownURL = "https://github.com/tikvx/tikvx/blob/main/"

var (
	markdownLink = regexp.MustCompile(`\]\(([^)]*)\)`)
	fencedCode   = regexp.MustCompile("(?s)```.*?```")
	// anyCode matches fenced and inline code, where a call such as F[T](x) is not a link.
	anyCode     = regexp.MustCompile("(?s:```.*?```)|`[^`\n]+`")
	quotedPath  = regexp.MustCompile("`((?:adapters|app|cmd|core|docs|ports|tests)(?:/[^` ]*)?)`")
	heading     = regexp.MustCompile(`(?m)^#+ (.*)$`)
	punctuation = regexp.MustCompile(`[^\pL\pN_ -]`)
	// pathInText matches a word that may be a URL or a path, with its anchor.
	pathInText = regexp.MustCompile(`(?:\w+://)?[\w$./-]+(?:#[\w-]+)?`)
	// pagePath matches the path of a Markdown file, or of anything in the manual's folder.
	pagePath = regexp.MustCompile(`\w\.md$|^(\.\.?/)*docs/`)
	// shellFolder matches a variable at the start of a path. It is taken for the repository's root.
	shellFolder = regexp.MustCompile(`^\$\w+/`)
)

// sourceFiles returns the files of the repository, without the folders of built files, or those of Git and of editors.
func sourceFiles(repository fs.FS) (names []string, _ error) {
	err := fs.WalkDir(repository, ".", func(name string, entry fs.DirEntry, err error) error {
		hidden := strings.HasPrefix(name, ".") && !slices.Contains([]string{".", ".ci", ".github"}, name)
		switch {
		case err != nil:
			return err
		case entry.IsDir() && (name == "out" || name == "bin" || hidden && path.Dir(name) == "."):
			return fs.SkipDir
		case entry.Type().IsRegular():
			names = append(names, name)
		}
		return nil
	})
	return names, err
}

// linkCheck looks for the targets of links.
type linkCheck struct {
	files fs.FS
	// anchors caches the anchors of each page that a link has led into.
	anchors  map[string][]string
	links    int
	problems []error
}

// checkLinks checks the links in the named files, and returns their number. In a Markdown file, these are the relative
// links and the paths in backquotes. In any other text file, they are the names of pages. An anchor must name a
// heading.
func checkLinks(files fs.FS, names []string) (int, error) {
	c := linkCheck{files: files, anchors: map[string][]string{}}
	for _, name := range names {
		if isFixture(name) {
			continue
		}
		data, err := fs.ReadFile(files, name)
		switch text := string(data); {
		case err != nil:
			c.problems = append(c.problems, err)
		case path.Ext(name) == ".md":
			c.checkPage(name, text)
		case path.Ext(name) == ".go":
			c.checkText(name, commentsAndStrings(data))
		case !strings.Contains(text, "\x00"):
			c.checkText(name, text)
		}
	}
	return c.links, errors.Join(c.problems...)
}

// isFixture reports whether a file is stored test data, or a test of this command, which names imaginary pages.
func isFixture(name string) bool {
	isOwnTest := path.Dir(name) == "tests/tools/docs" && strings.HasSuffix(name, "_test.go")
	return isOwnTest || slices.Contains(strings.Split(name, "/"), "testdata")
}

// checkPage checks the links of a Markdown file.
func (c *linkCheck) checkPage(page, text string) {
	for _, link := range markdownLink.FindAllStringSubmatch(anyCode.ReplaceAllString(text, ""), -1) {
		switch target := link[1]; {
		case strings.HasPrefix(target, ownURL):
			c.check(page, strings.TrimPrefix(target, ownURL), ".")
		case strings.Contains(target, "://"):
		case strings.HasPrefix(target, "#"):
			c.check(page, path.Base(page)+target, path.Dir(page))
		default:
			c.check(page, target, path.Dir(page))
		}
	}
	if page == "CHANGELOG.md" { // its steps name packages that no longer exist
		return
	}
	for _, quoted := range quotedPath.FindAllStringSubmatch(text, -1) {
		c.check(page, quoted[1], ".")
	}
}

// checkText checks the pages that a text of the code names. A path may start at the file's folder, at the repository's
// root, or in the manual's folder.
func (c *linkCheck) checkText(name, text string) {
	for _, word := range pathInText.FindAllString(text, -1) {
		word = strings.TrimRight(strings.TrimPrefix(word, ownURL), ".")
		word = shellFolder.ReplaceAllString(word, "")
		if file, _, _ := strings.Cut(word, "#"); pagePath.MatchString(file) && !strings.Contains(file, "://") {
			c.check(name, word, path.Dir(name), ".", "docs")
		}
	}
}

// check records a problem unless the target exists in one of the folders, and has the anchor that it names.
func (c *linkCheck) check(from, target string, folders ...string) {
	c.links++
	file, anchor, _ := strings.Cut(target, "#")
	problem := "no such file"
	for _, folder := range folders {
		name := path.Join(folder, file)
		if _, err := fs.Stat(c.files, name); err != nil {
			continue
		}
		if anchor == "" || slices.Contains(c.anchorsOf(name), anchor) {
			return
		}
		problem = "no such heading"
	}
	c.problems = append(c.problems, fmt.Errorf("%s: %s: %s", from, target, problem))
}

// anchorsOf returns the anchors of a file. Only a readable Markdown file has any.
func (c *linkCheck) anchorsOf(name string) []string {
	if c.anchors[name] == nil && path.Ext(name) == ".md" {
		if text, err := fs.ReadFile(c.files, name); err == nil {
			c.anchors[name] = headingAnchors(string(text))
		}
	}
	return c.anchors[name]
}

// headingAnchors returns the anchors that GitHub gives the headings of a page. A repeated heading gets a number.
func headingAnchors(text string) (anchors []string) {
	seen := map[string]int{}
	for _, match := range heading.FindAllStringSubmatch(fencedCode.ReplaceAllString(text, ""), -1) {
		words := punctuation.ReplaceAllString(strings.ToLower(match[1]), "")
		anchor := strings.ReplaceAll(words, " ", "-")
		repeats := seen[anchor]
		seen[anchor]++
		if repeats > 0 {
			anchor += "-" + strconv.Itoa(repeats)
		}
		anchors = append(anchors, anchor)
	}
	return anchors
}

// commentsAndStrings returns the comments and the values of the string literals of a Go file, one after the other. The
// rest is left out, because a selector can look like the name of a page.
func commentsAndStrings(source []byte) string {
	var s scanner.Scanner
	s.Init(token.NewFileSet().AddFile("", -1, len(source)), source, nil, scanner.ScanComments)
	var texts []string
	for {
		_, kind, text := s.Scan()
		if kind == token.EOF {
			return strings.Join(texts, "\n")
		}
		if kind == token.COMMENT {
			texts = append(texts, text)
		} else if kind == token.STRING {
			value, _ := strconv.Unquote(text) // the compiler reports a malformed literal
			texts = append(texts, value)
		}
	}
}
