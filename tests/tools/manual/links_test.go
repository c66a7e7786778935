package manual_test

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// Every relative link in the documents, and every path in backquotes, refers to an existing file. A link into a page
// names one of its headings.
func TestPagesHaveNoBrokenLinks(t *testing.T) {
	link := regexp.MustCompile(`\]\(([^)#]*)#?([^)]*)\)`)
	code := regexp.MustCompile("(?s:```.*?```)|`[^`\n]+`") // a call such as F[T](x) is not a link
	path := regexp.MustCompile("`((?:adapters|app|cmd|core|docs|ports|tests)(?:/[^` ]*)?)`")
	anchors := map[string][]string{}
	for _, page := range pages(t) {
		text := readFile(t, page)
		for _, to := range link.FindAllStringSubmatch(code.ReplaceAllString(text, ""), -1) {
			file, anchor := page, to[2]
			if strings.Contains(to[1], "://") {
				continue
			}
			if to[1] != "" {
				file = filepath.Join(filepath.Dir(page), to[1])
			}
			requireFileExists(t, page, file)
			if anchor == "" {
				continue
			}
			if anchors[file] == nil {
				anchors[file] = headingAnchors(readFile(t, file))
			}
			require.Contains(t, anchors[file], anchor, "%s links to a missing heading of %s", page, file)
		}
		for _, to := range path.FindAllStringSubmatch(text, -1) {
			requireFileExists(t, page, to[1])
		}
	}
}

// headingAnchors returns the anchors that GitHub gives the headings of a page.
func headingAnchors(text string) (anchors []string) {
	text = regexp.MustCompile("(?s)```.*?```").ReplaceAllString(text, "")
	punctuation := regexp.MustCompile(`[^\pL\pN_ -]`)
	for _, heading := range regexp.MustCompile(`(?m)^#+ (.*)$`).FindAllStringSubmatch(text, -1) {
		words := punctuation.ReplaceAllString(strings.ToLower(heading[1]), "")
		anchors = append(anchors, strings.ReplaceAll(words, " ", "-"))
	}
	return anchors
}

func requireFileExists(t *testing.T, page, path string) {
	t.Helper()
	_, err := os.Stat(filepath.FromSlash(path))
	require.NoError(t, err, page)
}
