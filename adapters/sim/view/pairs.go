package view

import (
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/tikvx/tikvx/internal/tuplecodec"
)

// shownPairs is the number of reads, and of writes, in a line of a transcript.
const shownPairs = 6

// maxCompared is the number of bytes of a value in which a transcript can find a change.
const maxCompared = 16 << 10

// keyspacePrefixLength is the number of bytes that a keyspace puts before each key.
const keyspacePrefixLength = 4

// NewPair returns the pair of a key and its value, each as [Printable] gives it. For a value that Printable shortens,
// a transcript can still show a change within the first 16 KiB.
func NewPair(key, value []byte, absent bool) Pair {
	p := Pair{Key: Printable(key), Value: Printable(value), Absent: absent}
	if len(value) > maxPrintable {
		p.long = string(value[:min(len(value), maxCompared+1)])
	}
	return p
}

// text returns as much of the value as the pair has, with the escapes of [Printable].
func (p Pair) text() string {
	if p.long == "" {
		return p.Value
	}
	end := min(len(p.long), maxCompared)
	for end < len(p.long) && end > maxCompared-utf8.UTFMax && !utf8.RuneStart(p.long[end]) {
		end-- // half a rune would make a text look binary
	}
	quoted := strconv.Quote(p.long[:end])
	if len(p.long) > maxCompared {
		return quoted[1:len(quoted)-1] + "…"
	}
	return quoted[1 : len(quoted)-1]
}

// withoutLongValues returns pairs that keep only the printable part of each value. It does not modify its argument.
func withoutLongValues(pairs []Pair) []Pair {
	if !slices.ContainsFunc(pairs, func(p Pair) bool { return p.long != "" }) {
		return pairs
	}
	pairs = slices.Clone(pairs)
	for i := range pairs {
		pairs[i].long = ""
	}
	return pairs
}

// findKey returns the index of the pair with the given key, or -1.
func findKey(pairs []Pair, key string) int {
	return slices.IndexFunc(pairs, func(p Pair) bool { return p.Key == key })
}

// pointsInto reports whether the pair's value is the key of one of the records, as that of an index entry is. A tuple
// also matches a key that has a keyspace's prefix.
func (p Pair) pointsInto(records []Pair) bool {
	isTuple := strings.Contains(p.Value, `\x`)
	return p.Value != "" && slices.ContainsFunc(records, func(record Pair) bool {
		return record.Key == p.Value || isTuple && strings.HasSuffix(record.Key, p.Value)
	})
}

// namedIn reports whether a text has the pair's key, quoted or as a tuple, with or without a keyspace's prefix.
func (p Pair) namedIn(text string) bool {
	if text == "" {
		return false
	}
	forms := []string{p.Key}
	if key, err := strconv.Unquote(`"` + p.Key + `"`); err == nil && len(key) > keyspacePrefixLength && key[0] == 'x' {
		forms = append(forms, Printable([]byte(key[keyspacePrefixLength:])))
	}
	return slices.ContainsFunc(quoteKeys(forms), func(quoted string) bool {
		return strings.Contains(text, quoted) || strings.Contains(text, tuplecodec.ReplaceQuoted(quoted))
	})
}

// moveLast moves the pairs that match to the end of a list that is too long to be shown in full.
func moveLast(pairs []Pair, matches func(Pair) bool) []Pair {
	if len(pairs) <= shownPairs {
		return pairs
	}
	var first, last []Pair
	for _, p := range pairs {
		if matches(p) {
			last = append(last, p)
		} else {
			first = append(first, p)
		}
	}
	return append(first, last...)
}

// describePairs lists the first pairs. A long value is reduced to what distinguishes it from the version that other
// returns.
func describePairs(pairs []Pair, other func(Pair) Pair, absent string, partial bool) string {
	words := make([]string, len(pairs))
	for i, p := range pairs[:min(len(pairs), shownPairs)] {
		if p.Absent {
			words[i] = `"` + p.Key + `"` + absent
		} else {
			words[i] = `"` + p.Key + `"=` + describeValue(p.text(), other(p).text())
		}
	}
	if partial && len(pairs) == maxPairs {
		return strings.Join(words[:shownPairs], " ") + " and many more"
	}
	return strings.Join(abridge(words, shownPairs), " ")
}
