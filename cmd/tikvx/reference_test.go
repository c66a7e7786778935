package main

import (
	"flag"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"
)

const (
	referencePage  = "../../docs/cli.md"
	regenerate     = "go test ./cmd/tikvx -run TestReference -update"
	referenceBegin = "<!-- begin of the generated reference: " + regenerate + " -->\n"
	referenceEnd   = "<!-- end of the generated reference -->\n"
	// minSharing is the number of commands from which a flag is described once, as a shared flag.
	minSharing = 3
)

// plainJSON matches the descriptions of --json that say no more than the page's section on notations.
var plainJSON = regexp.MustCompile(`^print (a JSON object for each \w+$|one JSON object per line;)`)

var update = flag.Bool("update", false, "rewrite the reference in docs/cli.md")

func TestReferenceMatchesCommands(t *testing.T) {
	text, err := os.ReadFile(referencePage)
	require.NoError(t, err)
	before, rest, hasBegin := strings.Cut(strings.ReplaceAll(string(text), "\r\n", "\n"), referenceBegin)
	stored, after, hasEnd := strings.Cut(rest, referenceEnd)
	require.True(t, hasBegin && hasEnd, "docs/cli.md lacks the markers of the reference")
	current := reference(rootCommand(&target{}))
	if *update {
		require.NoError(t, os.WriteFile(referencePage, []byte(before+referenceBegin+current+referenceEnd+after), 0o600))
		return
	}
	require.Equal(t, current, stored, "docs/cli.md is stale; run: "+regenerate)
}

// flagEntry is a flag in the reference: its syntax, such as "--limit N", and its description.
type flagEntry struct{ syntax, help string }

// commandEntry is a command in the reference, with its own flags.
type commandEntry struct {
	cmd   *cobra.Command
	flags []flagEntry
}

// reference returns the Markdown reference of all commands and flags.
func reference(root *cobra.Command) string {
	commands, uses := commandEntries(root), map[flagEntry]int{}
	var shared []flagEntry
	for _, c := range commands {
		for _, f := range c.flags {
			if uses[f]++; uses[f] == minSharing {
				shared = append(shared, f)
			}
		}
	}
	slices.SortFunc(shared, func(a, b flagEntry) int { return strings.Compare(a.syntax+a.help, b.syntax+b.help) })
	shared = slices.CompactFunc(shared, func(a, b flagEntry) bool { return a.syntax == b.syntax }) // one meaning each
	var b strings.Builder
	writeFlagTable(&b, "Flags of all commands", flagEntries(root.PersistentFlags().FlagUsages()))
	writeFlagTable(&b, "Shared flags", shared)
	b.WriteString("\n### Commands\n\n")
	for _, c := range commands {
		c.write(&b, shared)
	}
	return b.String() + "\n"
}

// commandEntries returns the commands below parent, depth first. It omits the shells of "completion".
func commandEntries(parent *cobra.Command) (entries []commandEntry) {
	for _, cmd := range parent.Commands() {
		if !cmd.IsAvailableCommand() {
			continue
		}
		flags := flagEntries(cmd.LocalFlags().FlagUsages())
		if parent.HasParent() {
			flags = append(flags, flagEntries(parent.PersistentFlags().FlagUsages())...)
		}
		if entries = append(entries, commandEntry{cmd, flags}); cmd.Name() != "completion" {
			entries = append(entries, commandEntries(cmd)...)
		}
	}
	return entries
}

// flagEntries parses the flags' section of a help text. A flag begins within the first columns, and the further lines
// of its description are indented more.
func flagEntries(usages string) (entries []flagEntry) {
	const flagColumn = len("  -o, ")
	for line := range strings.Lines(usages) {
		if text := strings.TrimSpace(line); strings.IndexByte(line[:flagColumn+1], '-') >= 0 {
			syntax, help, _ := strings.Cut(text, "  ")
			entries = append(entries, flagEntry{syntax, strings.TrimSpace(help)})
		} else {
			entries[len(entries)-1].help += " " + text
		}
	}
	return entries
}

func writeFlagTable(b *strings.Builder, title string, flags []flagEntry) {
	fmt.Fprintf(b, "\n### %s\n\n| flag | meaning |\n|---|---|\n", title)
	for _, f := range flags {
		fmt.Fprintf(b, "| `%s` | %s |\n", f.syntax, f.help)
	}
}

// write writes the command as a list item. It only names the flags that are in shared.
func (c commandEntry) write(b *strings.Builder, shared []flagEntry) {
	group := strings.TrimPrefix(c.cmd.Parent().CommandPath()+" ", "tikvx ")
	fmt.Fprintf(b, "* **`%s%s`**", group, c.cmd.Use)
	for _, alias := range c.cmd.Aliases {
		fmt.Fprintf(b, " or `%s`", alias)
	}
	fmt.Fprintf(b, ": %s.", c.cmd.Short)
	var names, own []string
	for _, f := range c.flags {
		if slices.Contains(shared, f) || plainJSON.MatchString(f.help) {
			names = append(names, "`"+strings.TrimSuffix(strings.Fields(f.syntax)[0], ",")+"`")
		} else {
			own = append(own, fmt.Sprintf("  * `%s`: %s\n", f.syntax, f.help))
		}
	}
	if len(names) > 0 {
		b.WriteString(" Takes " + strings.Join(names, ", ") + ".")
	}
	b.WriteString("\n" + strings.Join(own, ""))
}
