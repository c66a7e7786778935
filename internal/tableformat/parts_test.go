package tableformat

import (
	"bytes"
	"encoding/json"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// texts draws JSON with repeated names, escapes, names that differ only in case, invalid UTF-8 and white space.
type texts struct{ *rand.Rand }

func (g texts) oneOf(choices ...string) string { return choices[g.IntN(len(choices))] }

func (g texts) space() string { return g.oneOf("", "", "", " ", "\n\t") }

func (g texts) name() string {
	return g.space() + `"` + g.oneOf("a", "A", `\u0061`, "b", "k", "K", "\u212a", `\u212a`, "", `\"`, `\\`, `\/`, "/",
		"\xff", "\xfe", "\xe2\x84", "\ufffd", `\ud800`, `\udc00\ud800`, `\ud83d\ude00`, "😀") + `"` + g.space()
}

func (g texts) value(depth int) string {
	kind := g.IntN(4)
	if depth == 0 || kind == 0 {
		return g.space() + g.oneOf("null", "0", "-0.0", "1e999", "true", `""`, `"}"`, "\"\xff\"", `"\ud800"`) + g.space()
	}
	parts := make([]string, g.IntN(4*depth))
	for i := range parts {
		parts[i] = g.value(depth - 1)
		if kind > 1 {
			parts[i] = g.name() + ":" + parts[i]
		}
	}
	inner := strings.Join(parts, ",") + g.space()
	if kind > 1 {
		return g.space() + "{" + inner + "}" + g.space()
	}
	return g.space() + "[" + inner + "]" + g.space()
}

// damaged cuts a text short, or inserts or replaces one byte.
func (g texts) damaged(text string) string {
	at, inserted := g.IntN(len(text)), g.oneOf("{", "}", "[", "]", ",", ":", `"`, `\`, "1", "\x00")
	return g.oneOf(text[:at], text[:at]+inserted+text[at:], text[:at]+inserted+text[at+1:], text+inserted, text+text)
}

func TestPartsAreThoseThatPackageJSONDecodes(t *testing.T) {
	g := texts{rand.New(rand.NewPCG(1, 2))}
	for range 3000 {
		text := g.value(1 + g.IntN(3))
		requireSameParts(t, []byte(text))
		requireSameParts(t, []byte(g.damaged(text)))
	}
	requireSameParts(t, nil)
	for _, depth := range []int{9999, 10_000} { // package json accepts 10,000 levels
		requireSameParts(t, []byte(`{"a":`+strings.Repeat("[", depth)+strings.Repeat("]", depth)+"}"))
	}
}

// requireSameParts compares the parts of a text with the map or slice into which package json decodes it.
func requireSameParts(t *testing.T, text []byte) {
	var members map[string]json.RawMessage
	var elements []json.RawMessage
	_ = json.Unmarshal(text, &members) // an error leaves them empty
	_ = json.Unmarshal(text, &elements)
	var wanted []part
	for _, name := range slices.Sorted(maps.Keys(members)) {
		wanted = append(wanted, part{[]byte(name), members[name]})
	}
	require.True(t, slices.EqualFunc(wanted, membersOf(text), isSamePart), "the members of %q", text)
	for _, value := range elements {
		wanted = append(wanted, part{value: value})
	}
	require.True(t, slices.EqualFunc(wanted, elementsOf(text), isSamePart), "the elements of %q", text)
	require.True(t, slices.EqualFunc(decodedPairs(text), pairsOf(text), isSamePart), "the pairs of %q", text)
}

// decodedPairs returns the members of an object as a [json.Decoder] reads them.
func decodedPairs(text []byte) (pairs []part) {
	if !IsObject(text) {
		return nil
	}
	d := json.NewDecoder(bytes.NewReader(text))
	for _, _ = d.Token(); d.More(); {
		name, _ := d.Token()
		p := part{name: []byte(name.(string))}
		_ = d.Decode(&p.value) // the text is valid
		pairs = append(pairs, p)
	}
	return pairs
}

func isSamePart(a, b part) bool { return bytes.Equal(a.name, b.name) && bytes.Equal(a.value, b.value) }
