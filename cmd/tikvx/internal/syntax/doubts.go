package syntax

import (
	"errors"
	"fmt"
	"regexp"
	"strings"

	"github.com/tikvx/tikvx/internal/tupletext"
)

// pathRoot matches what precedes the first backslash of a Windows path: a drive, . or .., a variable, or a server.
const pathRoot = `(?:[A-Za-z]:|\.\.?|%\w+%|\\\\[\w.$-]+)`

var (
	// windowsPath matches a text with a path such as C:\Users.
	windowsPath = regexp.MustCompile(`(?:^|[\s"=;])` + pathRoot + `\\[^\\]`)
	// escapedPath matches a text, a quoted string or a setting that begins with a path whose first name reads as an
	// escape, such as C:\temp or C:\x86\tools. The submatch starts the first escape that is not hexadecimal.
	escapedPath = regexp.MustCompile(`(?:^|["=])` + pathRoot + `(?:\\x64|\\x86)?(\\[abfnrtv0-7])[\w\\.]`)
	// escapes matches the first two bytes of each escape, or the name of a folder that looks like an escape.
	escapes = regexp.MustCompile(`(?s)\\x(?:64|86)\b|\\.`)
)

// doubtEscapes returns an error if the escapes of a word, as it was written, may have been meant as data. Double quotes
// ask for escapes, and an escape such as \x00 shows them, but neither does so in a Windows path.
func doubtEscapes(written string) error {
	switch {
	case !strings.Contains(written, `\`), written[0] == '\'':
		return nil
	case escapedPath.MatchString(written):
		return errors.New(`it looks like a Windows path, but its backslashes would be read as escapes; ` +
			`write \\ for each backslash, or escapes in hexadecimal, such as \x09 for \t`)
	case written[0] == '"', written[0] == '(':
		return nil
	}
	var doubt error
	for _, escape := range escapes.FindAllString(written, -1) {
		if escape == `\x` {
			return nil
		}
		if doubt == nil && strings.Contains("abfnrtv01234567", escape[1:]) {
			doubt = fmt.Errorf(`%s may be an escape or data; put the word in double quotes if it is an escape, `+
				`and write \\ for each backslash that is data`, escape)
		}
	}
	return doubt
}

// NeedsQuotes reports whether the shell doubts the escapes of a result of [AppendEscaped] without quotes around it.
func NeedsQuotes(text string) bool { return doubtEscapes(text) != nil }

// WithoutPaths rewrites the escapes of a quoted word or a tuple that the shell would take for a Windows path.
func WithoutPaths(word string) string {
	for {
		match := escapedPath.FindStringSubmatchIndex(word)
		if match == nil {
			return word
		}
		c, rest, err := tupletext.CutCharacter(nil, word[match[2]:])
		if err != nil {
			return word
		}
		word = fmt.Sprintf(`%s\x%02x%s`, word[:match[2]], c, rest)
	}
}
