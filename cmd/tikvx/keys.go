package main

import (
	"strings"

	"github.com/spf13/cobra"
)

// keyFlags has the flags that define the kind and the notation of the keys on the command line.
type keyFlags struct {
	raw    bool
	format string
}

func (k *keyFlags) add(cmd *cobra.Command) {
	cmd.Flags().BoolVar(&k.raw, "raw", false, "raw keys, without transactions; raw and transactional keys in one\n"+
		"cluster destroy each other")
	k.addFormat(cmd)
}

func (k *keyFlags) addFormat(cmd *cobra.Command) {
	cmd.Flags().StringVar(&k.format, "key-format", string(asBytes),
		"`FORMAT` of keys in this command line: hex, escaped (as terminals\n"+
			"show them), or bytes (as they are)")
	completeValues(cmd, "key-format", asBytes, asHex, asEscaped)
}

// parse decodes a key from an argument or flag. name identifies the argument in errors.
func (k *keyFlags) parse(name, input string) ([]byte, error) {
	key, err := notation(k.format).parse([]byte(input))
	if err != nil {
		return nil, usageError(name + ": " + err.Error())
	}
	return key, nil
}

// completeValues registers a flag's values for shell completion.
func completeValues(cmd *cobra.Command, flag string, values ...notation) {
	var words []cobra.Completion
	for _, v := range values {
		words = append(words, string(v))
	}
	// Registration fails only if the flag does not exist.
	_ = cmd.RegisterFlagCompletionFunc(flag, cobra.FixedCompletions(words, cobra.ShellCompDirectiveNoFileComp))
}

// completeFiles enables shell completion of file names for a flag. It is disabled by default.
func completeFiles(cmd *cobra.Command, flag string) {
	// the flag exists
	_ = cmd.RegisterFlagCompletionFunc(flag, cobra.FixedCompletions(nil, cobra.ShellCompDirectiveDefault))
}

// shellQuote quotes a word for POSIX shells, if necessary.
func shellQuote(word string) string {
	plain := func(r rune) bool {
		return r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' || r >= '0' && r <= '9' || strings.ContainsRune("_-./:@%+=,", r)
	}
	if word != "" && strings.IndexFunc(word, func(r rune) bool { return !plain(r) }) < 0 {
		return word
	}
	return "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
}
