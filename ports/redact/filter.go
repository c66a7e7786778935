package redact

import (
	"regexp"
	"strings"
)

// fragmentLen is the length of the shortest part of a secret that a [Filter] recognizes.
const fragmentLen = 8

var (
	// keyPartPattern matches the encoded parts of a key. The words of its header and comments are shorter.
	keyPartPattern = regexp.MustCompile(`[A-Za-z0-9+/]{12,}`)
	keyLinePattern = regexp.MustCompile(`^[\w+/=-]+$`)
	flagPattern    = regexp.MustCompile(`^--?[a-z][a-z-]*(=|$)`)
)

// Filter removes known secrets from messages. It looks for their fragments, because a message may quote, shorten or
// split a value, or clean it as a path.
type Filter struct{ fragments map[string]bool }

// NewFilter returns a filter for the secrets in values, such as a command's arguments, or nil if there are none.
func NewFilter(values []string) *Filter {
	f := &Filter{fragments: map[string]bool{}}
	isKey := false
	for _, value := range values {
		// A shell passes each line of an unquoted key as an argument. A flag or an empty value ends the key.
		isKey = hasKey(value) || isKey && keyLinePattern.MatchString(value) && !flagPattern.MatchString(value)
		secrets := credentialsIn(value)
		if isKey {
			secrets = append(secrets, keyPartPattern.FindAllString(value, -1)...)
		}
		for _, secret := range secrets {
			n := min(len(secret), fragmentLen)
			for i := range len(secret) - n + 1 {
				f.fragments[secret[i:i+n]] = true
			}
		}
	}
	if len(f.fragments) == 0 {
		return nil
	}
	return f
}

// Apply returns message with [Placeholder] in place of each secret. It also removes the text between two fragments,
// unless that text has a colon and a space, which separate the parts of an error.
func (f *Filter) Apply(message string) string {
	var out strings.Builder
	end := 0 // of the last fragment
	for i := range len(message) {
		n := f.fragmentAt(message[i:])
		if n == 0 {
			continue
		}
		if end == 0 || i > end && strings.Contains(message[end:i], ": ") {
			out.WriteString(message[end:i] + Placeholder)
		}
		end = max(end, i+n)
	}
	return out.String() + message[end:]
}

// fragmentAt returns the length of the fragment with which text begins, or 0.
func (f *Filter) fragmentAt(text string) int {
	n := min(len(text), fragmentLen)
	for n > 0 && !f.fragments[text[:n]] {
		n--
	}
	return n
}
