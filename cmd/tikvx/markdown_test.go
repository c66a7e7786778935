//go:build unix

package main

import (
	"fmt"
	"io/fs"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/tests/tools/manual"
)

// page is a Markdown document of the project. Its name is relative to the repository.
type page struct {
	name   string
	blocks []block
}

// block is a fenced block, or a command in running text.
type block struct {
	language, text string
	// notRun is the reason why the block is not run, and file the name under which it is saved. Both may be "".
	notRun, file string
	// source is the path under which the page tells its reader to save a Go block, or "".
	source string
	// knowsPD is set if the page has told its reader to set TIKVX_PD before this block.
	knowsPD bool
}

var (
	markerPattern  = regexp.MustCompile(`<!-- (not run|file): (.+) -->\s*$`)
	fencePattern   = regexp.MustCompile("(?m)^ *```")
	inlinePattern  = regexp.MustCompile("`((?:go run|tikvx) [-a-z.][^`]*)`")
	promptPattern  = regexp.MustCompile(`(?m)^(?:\$ )?((?:go run|tikvx) [-a-z.].*)$`)
	commentPattern = regexp.MustCompile(`(?m)(^| +)#.*$`)
	// sourcePattern matches the path of a Go file in the last paragraph of a text.
	sourcePattern = regexp.MustCompile("`(\\w+/\\w+\\.go)`(?:.|\n.)*\\s*$")
	// commandPattern matches a tikvx command in a script, with its arguments.
	commandPattern = regexp.MustCompile(`(?m)(?:^|[|;&(!]|\b(?:if|then|else|do|until)|=\S*) *tikvx ([^|;&)<>\n]*)`)
	// mentionPattern matches a command that has no arguments, or has a placeholder.
	mentionPattern = regexp.MustCompile(`^tikvx [a-z-]+$|^tikvx .*(\b[A-Z]{2,}\b|…)`)
)

// readPages returns all pages, the README first.
func readPages(t *testing.T) (pages []page) {
	t.Helper()
	files := os.DirFS(repository)
	names, err := manual.Pages(files)
	require.NoError(t, err)
	for _, name := range names {
		text, err := fs.ReadFile(files, name)
		require.NoError(t, err)
		pages = append(pages, page{name, parseBlocks(string(text))})
	}
	return pages
}

// parseBlocks returns the blocks of a page in order. A command in running text, and the commands in a transcript, are
// returned as sh blocks. "go run ./cmd/tikvx" becomes "tikvx", which saves a build.
func parseBlocks(text string) (blocks []block) {
	parts := fencePattern.Split(strings.ReplaceAll(text, "go run ./cmd/tikvx ", "tikvx "), -1)
	for i, part := range parts {
		knowsPD := strings.Contains(strings.Join(parts[:i], ""), endpointsVariable)
		if i%2 == 0 {
			for _, m := range inlinePattern.FindAllStringSubmatch(part, -1) {
				b := block{language: "sh", text: strings.Join(strings.Fields(m[1]), " "), knowsPD: knowsPD}
				if isMention(b.text) {
					b.notRun = "needs arguments"
				}
				blocks = append(blocks, b)
			}
			continue
		}
		b := block{knowsPD: knowsPD}
		b.language, b.text, _ = strings.Cut(part, "\n")
		if m := markerPattern.FindStringSubmatch(parts[i-1]); m != nil && m[1] == "file" {
			b.file = m[2]
		} else if m != nil {
			b.notRun = m[2]
		}
		if m := sourcePattern.FindStringSubmatch(parts[i-1]); m != nil && b.language == "go" {
			b.source = m[1]
		}
		if b.language != "sh" && b.language != "go" && b.file == "" {
			transcript := b.text
			b.language, b.text = "sh", ""
			for _, m := range promptPattern.FindAllStringSubmatch(transcript, -1) {
				b.text += m[1] + "\n"
			}
		}
		blocks = append(blocks, b)
	}
	return blocks
}

// isMention reports whether a command in running text only names a command or a subcommand, or has a placeholder.
func isMention(line string) bool {
	_, args, err := rootCommand(&target{}).Find(strings.Fields(line)[1:])
	return mentionPattern.MatchString(line) || err == nil && len(args) == 0
}

// runnable reports whether the block is a script that the tests run.
func (b block) runnable() bool {
	selected := b.notRun == "" || *realClusters != "" && !strings.Contains(b.notRun, "needs")
	return b.language == "sh" && selected && !externalPattern.MatchString(b.text) &&
		(len(b.commands()) > 0 || strings.Contains(b.text, "go run "))
}

// commands returns the arguments of each tikvx command in the block.
func (b block) commands() (commands [][]string) {
	script := commentPattern.ReplaceAllString(strings.ReplaceAll(b.text, "\\\n", " "), "")
	for _, m := range commandPattern.FindAllStringSubmatch(script, -1) {
		commands = append(commands, strings.Fields(m[1]))
	}
	return commands
}

// checkNames returns an error if the arguments name a command or a long flag that does not exist.
func checkNames(args []string) error {
	root := rootCommand(&target{})
	root.InitDefaultVersionFlag()
	cmd, rest, err := root.Find(args)
	if err != nil {
		return err
	}
	if cmd == root && len(rest) > 0 && rest[0][0] >= 'a' && rest[0][0] <= 'z' {
		return unknownCommand(root, rest[0])
	}
	cmd.InitDefaultHelpFlag()
	for _, arg := range rest {
		if arg == "--" {
			break
		}
		name, isFlag := strings.CutPrefix(arg, "--")
		if name, _, _ = strings.Cut(name, "="); isFlag && cmd.Flag(name) == nil {
			return fmt.Errorf("%s has no flag --%s", cmd.CommandPath(), name)
		}
	}
	return nil
}

func TestBlocksOfPageAreRecognized(t *testing.T) {
	blocks := parseBlocks(strings.ReplaceAll("Run 'tikvx get k', not 'tikvx get KEY' or 'tikvx gc status'.\n"+
		"<!-- file: a.csv -->\n'''csv\nkey,value\n'''\n"+
		"<!-- not run: needs TiUP -->\n'''sh\ntiup playground\ntikvx ping\n'''\n"+
		"'''sh\nts=$(tikvx barriers set b) # tikvx comment\ntikvx scan | tikvx put k -\n'''\n"+
		"'''sh\nmake test\n'''\n", "'", "`"))
	var runnable []bool
	for _, b := range blocks {
		runnable = append(runnable, b.runnable())
	}
	require.Equal(t, []bool{true, false, false, false, false, true, false}, runnable)
	require.Equal(t, block{language: "csv", text: "key,value\n", file: "a.csv"}, blocks[3])
	require.Equal(t, [][]string{{"barriers", "set", "b"}, {"scan"}, {"put", "k", "-"}}, blocks[5].commands())
	require.NoError(t, checkNames([]string{"--pd", "pd:2379", "gc", "status", "--json"}))
	require.ErrorContains(t, checkNames([]string{"get", "k", "--limit=1"}), "no flag --limit")
	require.ErrorContains(t, checkNames([]string{"fetch"}), "unknown command")
}
