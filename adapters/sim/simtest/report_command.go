package simtest

import (
	"fmt"
	"regexp"
	"runtime"
	"runtime/debug"
	"strings"
	"unicode/utf8"
)

// repeatCommand returns the command that repeats a failed run of a seed or of a transcript.
func (s *session) repeatCommand(r *Result) string {
	flag := fmt.Sprintf("-sim.seed=%#x", r.Transcript.Seed)
	if n := len(s.replayed); r.replayed && n > 0 { // the transcript's seed may give another run
		flag = "-sim.replay=" + s.replayed[n-1]
	}
	if s.check {
		return s.command(flag) + " " + quoteArgument(runtime.GOOS, "-sim.check")
	}
	return s.command(flag)
}

// command returns the command that runs the session's test with a flag.
func (s *session) command(flag string) string {
	command := "go test"
	if hasOverlay {
		command = overlayCommand
	}
	return command + buildTags() + " " + runArguments(runtime.GOOS, s.t.Name(), flag)
}

// buildTags returns the test binary's flag -tags after a space, or "".
func buildTags() string {
	if build, known := debug.ReadBuildInfo(); known {
		for _, s := range build.Settings {
			if s.Key == "-tags" {
				return " " + quoteArgument(runtime.GOOS, "-tags="+s.Value)
			}
		}
	}
	return ""
}

// runArguments returns the arguments of go test that select one test and set a flag, quoted for the shells of a GOOS.
// Every flag needs quotes, because PowerShell would split it at its dot.
func runArguments(system, test, flag string) string {
	pattern := special.ReplaceAllStringFunc(test, escapeInPattern)
	pattern = "^" + strings.ReplaceAll(pattern, "/", "$/^") + "$"
	return "-run " + quoteArgument(system, pattern) + " " + quoteArgument(system, flag)
}

// shellSpecial has the characters that end or expand a quoted argument in bash, cmd.exe or PowerShell.
const shellSpecial = "\\$'\"`%!“”„‘’‚‛"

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

// quoteArgument puts an argument in quotes. Those of Windows are double, because cmd.exe knows no others.
func quoteArgument(system, argument string) string {
	if system == "windows" {
		return `"` + argument + `"`
	}
	return "'" + argument + "'"
}
