package main

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
)

// destructiveCommands lists the commands that overwrite or remove data.
var destructiveCommands = []string{
	"put", "del", "load", "delete-range", "destroy-range", "flashback", "gc", "cas", "coprocessor", "delete", "unlist",
}

// unknownCommand returns a usage error that suggests commands with similar names.
func unknownCommand(parent *cobra.Command, name string) error {
	text := fmt.Sprintf("unknown command %q", name)
	if similar := suggestions(parent, strings.ToLower(name)); len(similar) > 0 {
		text += "; did you mean " + strings.Join(similar, " or ") + "?"
	}
	return usageError(text)
}

// suggestions returns the subcommands of parent whose names or aliases are nearest to typed. A destructive command is
// suggested only for a single typing error, and only if no other command is as near. A command whose SuggestFor has
// the typed word is the only suggestion.
func suggestions(parent *cobra.Command, typed string) []string {
	const maxDistance = 2
	var harmless, destructive [maxDistance + 1][]string
	for _, cmd := range parent.Commands() {
		if !cmd.IsAvailableCommand() {
			continue
		}
		if slices.Contains(cmd.SuggestFor, typed) {
			return []string{cmd.Name()}
		}
		for _, name := range append([]string{cmd.Name()}, cmd.Aliases...) {
			switch d := editDistance(typed, name); {
			case slices.Contains(destructiveCommands, cmd.Name()):
				if d <= 1 {
					destructive[d] = append(destructive[d], name)
				}
			case typed != "" && strings.HasPrefix(name, typed):
				harmless[min(d, 1)] = append(harmless[min(d, 1)], name)
			case d <= maxDistance:
				harmless[d] = append(harmless[d], name)
			}
		}
		for _, sub := range cmd.Commands() {
			if sub.Name() == typed { // the group was left out, as in "tikvx ttl"
				harmless[0] = append(harmless[0], cmd.Name()+" "+typed)
			}
		}
	}
	for d := range harmless {
		if len(harmless[d]) > 0 {
			return harmless[d]
		}
		if len(destructive[d]) > 0 {
			return destructive[d]
		}
	}
	return nil
}

// editDistance returns the number of insertions, deletions, substitutions and swaps of adjacent bytes that turn a into
// b. Its memory grows only with b.
func editDistance(a, b string) int {
	older, previous, row := make([]int, len(b)+1), make([]int, len(b)+1), make([]int, len(b)+1)
	for j := range row {
		row[j] = j
	}
	for i := range len(a) {
		older, previous, row = previous, row, older
		row[0] = i + 1
		for j := range len(b) {
			substitution := previous[j]
			if a[i] != b[j] {
				substitution++
			}
			row[j+1] = min(substitution, previous[j+1]+1, row[j]+1)
			if i > 0 && j > 0 && a[i] == b[j-1] && a[i-1] == b[j] {
				row[j+1] = min(row[j+1], older[j-1]+1)
			}
		}
	}
	return row[len(b)]
}
