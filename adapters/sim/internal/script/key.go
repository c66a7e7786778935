package script

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/tikvx/tikvx/ports"
)

// splitWords splits a line at white space, except inside the quotes of a key.
func splitWords(line string) []string {
	var words []string
	for line = strings.TrimSpace(line); line != ""; {
		from := 0
		if strings.HasPrefix(line, `key="`) {
			quoted, _ := strconv.QuotedPrefix(line[len("key="):]) // parseKey reports an error
			from = len("key=") + len(quoted)
		}
		end := len(line)
		if i := strings.IndexFunc(line[from:], unicode.IsSpace); i >= 0 {
			end = from + i
		}
		words, line = append(words, line[:end]), strings.TrimSpace(line[end:])
	}
	return words
}

// parseKey parses a key as traces print it: with Go's escapes, and optionally in quotes. The result is not nil.
func parseKey(text string) ([]byte, error) {
	quoted := text
	if !strings.HasPrefix(text, `"`) {
		quoted = `"` + text + `"`
	}
	key, err := strconv.Unquote(quoted)
	if err != nil || text == "" {
		return nil, fmt.Errorf(`key=%s is not a valid key; examples are home, "my key" and \x00\xff`, text)
	}
	return []byte(key), nil
}

// keyspacePrefixLen is the length of the mode and keyspace ID that begin each key of API v2.
const keyspacePrefixLen = 4

// touchesKey reports whether a request reads or writes a key, by name or in a range. With API v2 the key matches both
// with and without the prefix of the request's keyspace.
func touchesKey(api ports.APIVersion, req ports.Request, key []byte) bool {
	inKeyspace := func(stored []byte) bool { return api == ports.API2 && len(stored) >= keyspacePrefixLen }
	keys := ports.KeysOf(req)
	return !keys.All(func(stored []byte) bool {
		return string(stored) != string(key) && (!inKeyspace(stored) || string(stored[keyspacePrefixLen:]) != string(key))
	}) || !ports.RangesOf(req).All(func(r ports.KeyRange) bool {
		return !r.Contains(key) && (!inKeyspace(r.Start) || !r.Contains(slices.Concat(r.Start[:keyspacePrefixLen], key)))
	})
}
