package main

import (
	"slices"

	"github.com/spf13/cobra"
)

// repeatedFlagWarnings returns a warning for each flag that has different values in args, and keeps only the last one.
// The command must have parsed args without an error. The warnings quote no value, which may be a secret.
func repeatedFlagWarnings(cmd *cobra.Command, args []string) (warnings []string) {
	flags, texts := parseAgain(cmd.Flags().ParseAll, args)
	values, advised := map[string]string{}, resumingFlags(cmd)
	for i, flag := range flags {
		if _, accumulates := flag.Value.(listValue); accumulates || slices.Contains(advised, flag.Name) {
			continue
		}
		// Setting the values again, in order, leaves the last one. It also gives 60s and 1m the same text.
		_ = flag.Value.Set(texts[i]) // it has accepted the text before
		warning := "--" + flag.Name + " is repeated with different values; only the last one is used"
		earlier, isRepeated := values[flag.Name]
		if isRepeated && earlier != flag.Value.String() && !slices.Contains(warnings, warning) {
			warnings = append(warnings, warning)
		}
		values[flag.Name] = flag.Value.String()
	}
	return warnings
}

// listValue is the value of a flag that collects all its arguments.
type listValue interface{ GetSlice() []string }

// parseAgain returns the flags in args with their texts, from a flag set's method ParseAll. It is generic because only
// cobra imports the package that defines the type of a flag.
func parseAgain[Flag any](
	parseAll func([]string, func(Flag, string) error) error, args []string,
) (flags []Flag, texts []string) {
	_ = parseAll(args, func(flag Flag, text string) error { // the first parse has succeeded
		flags = append(flags, flag)
		texts = append(texts, text)
		return nil
	})
	return flags, texts
}

// warnOfRepeatedFlags makes each command print its [repeatedFlagWarnings] before it runs. args is the command line.
func (t *target) warnOfRepeatedFlags(root *cobra.Command, args []string) {
	root.PersistentPreRun = func(cmd *cobra.Command, _ []string) {
		_, rest, err := root.Find(args)
		if err != nil || cmd.DisableFlagParsing { // as for a shell's request for completions
			return
		}
		for _, warning := range repeatedFlagWarnings(cmd, rest) {
			t.note("warning: %s", warning)
		}
	}
}
