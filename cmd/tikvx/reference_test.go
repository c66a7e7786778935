package main

import (
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"
)

const (
	referencePage  = "../../docs/reference/cli.md"
	regenerate     = "go test ./cmd/tikvx -run TestReference -update"
	referenceBegin = "<!-- begin of the generated reference: " + regenerate + " -->\n"
	referenceEnd   = "<!-- end of the generated reference -->\n"
)

var update = flag.Bool("update", false, "rewrite the reference in docs/reference/cli.md")

func TestReferenceMatchesCommands(t *testing.T) {
	text, err := os.ReadFile(referencePage)
	require.NoError(t, err)
	before, rest, hasBegin := strings.Cut(strings.ReplaceAll(string(text), "\r\n", "\n"), referenceBegin)
	stored, after, hasEnd := strings.Cut(rest, referenceEnd)
	require.True(t, hasBegin && hasEnd, "docs/reference/cli.md lacks the markers of the reference")
	current := reference(rootCommand(&target{}))
	if *update {
		require.NoError(t, os.WriteFile(referencePage, []byte(before+referenceBegin+current+referenceEnd+after), 0o600))
		return
	}
	require.Equal(t, current, stored, "docs/reference/cli.md is stale; run: "+regenerate)
}

// reference returns the list of all commands in Markdown. It does not repeat their flags, which --help describes.
func reference(root *cobra.Command) string {
	var b strings.Builder
	writeCommands(&b, root)
	return "\n" + b.String() + "\n"
}

// writeCommands writes a list item for each command below parent, depth first. It omits the shells of "completion".
func writeCommands(b *strings.Builder, parent *cobra.Command) {
	group := strings.TrimPrefix(parent.CommandPath()+" ", "tikvx ")
	for _, cmd := range parent.Commands() {
		if !cmd.IsAvailableCommand() {
			continue
		}
		fmt.Fprintf(b, "* **`%s%s`**", group, cmd.Use)
		for _, alias := range cmd.Aliases {
			fmt.Fprintf(b, " or `%s`", alias)
		}
		fmt.Fprintf(b, ": %s.\n", cmd.Short)
		if cmd.Name() != "completion" {
			writeCommands(b, cmd)
		}
	}
}
