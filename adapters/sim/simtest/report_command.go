package simtest

import (
	"fmt"
	"regexp"
	"runtime"
	"strings"
	"unicode/utf8"
)

// command returns the command that runs the session's test with a flag.
func (s *session) command(flag string) string {
	return testCommand() + " " + runArguments(runtime.GOOS, s.t.Name(), flag)
}

// runArguments returns the arguments of go test that select one test and set a flag, quoted for the shells of a GOOS.
func runArguments(system, test, flag string) string {
	pattern := special.ReplaceAllStringFunc(test, escapeInPattern)
	pattern = "^" + strings.ReplaceAll(pattern, "/", "$/^") + "$"
	return "-run " + quoteArgument(system, pattern) + " " + quoteFlag(system, flag)
}

// shellSpecial has the characters that end or expand a quoted argument in bash, cmd.exe or PowerShell.
const shellSpecial = "\\$'\"`%!“”„"

// special matches those characters, and the operators of a regular expression.
var special = regexp.MustCompile(`[][.+*?()|{}^` + regexp.QuoteMeta(shellSpecial) + `]`)

// escapeInPattern returns a regular expression that matches a special character, and that shells leave alone in quotes.
func escapeInPattern(character string) string {
	if !strings.Contains(shellSpecial, character) {
		return regexp.QuoteMeta(character)
	}
	code, _ := utf8.DecodeRuneInString(character)
	return fmt.Sprintf(`\x{%x}`, code)
}

// plainFlag matches a flag that the shells of Unix take without quotes.
var plainFlag = regexp.MustCompile(`^[\pL\w/.,=+@~-]+$`)

// quoteFlag quotes a flag if necessary. On Windows it always is, because PowerShell splits a flag at its dot.
func quoteFlag(system, flag string) string {
	if system != "windows" && plainFlag.MatchString(flag) {
		return flag
	}
	return quoteArgument(system, flag)
}

// quoteArgument puts an argument in quotes. Those of Windows are double, because cmd.exe knows no others.
func quoteArgument(system, argument string) string {
	if system == "windows" {
		return `"` + argument + `"`
	}
	return "'" + argument + "'"
}
