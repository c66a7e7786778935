package record

import (
	"crypto/sha256"
	"encoding/binary"
	"math"
	"slices"
	"strconv"

	"github.com/tikvx/tikvx/ports"
)

// Version is the version of the record format.
const Version = 1

// Kind is the first letter of a line.
type Kind byte

// The kinds of lines.
const (
	Opened    Kind = 'o'
	Read      Kind = 'r'
	Locked    Kind = 'g'
	Written   Kind = 'w'
	Committed Kind = 'c'
	Aborted   Kind = 'a'
	Unknown   Kind = 'u'
	Changed   Kind = 'x'
	Lost      Kind = 'l'
	Ended     Kind = 'e'
)

// String implements [fmt.Stringer].
func (k Kind) String() string {
	switch k {
	case Opened:
		return "opened"
	case Read:
		return "read"
	case Locked:
		return "locked"
	case Written:
		return "written"
	case Committed:
		return "committed"
	case Aborted:
		return "aborted"
	case Unknown:
		return "unknown"
	case Changed:
		return "changed"
	case Lost:
		return "lost"
	case Ended:
		return "ended"
	}
	return "Kind(" + strconv.Itoa(int(k)) + ")"
}

// layout returns how many numbers precede the pairs in a line of this kind, and whether the line has pairs. n is -1 for
// an invalid kind.
func (k Kind) layout() (n int, pairs bool) {
	switch k {
	case Opened:
		return 4, false
	case Locked:
		return 2, true
	case Read, Written:
		return 1, true
	case Committed, Unknown:
		return 2, false
	case Aborted, Changed, Lost, Ended:
		return 1, false
	}
	return -1, false
}

// Value represents a key's value in a record: either the value's hash or one of the constants below.
type Value uint64

const (
	// Absent means that the key does not exist.
	Absent Value = iota
	// Present means that the key exists, but its value was not read.
	Present
	// Unseen means that the key was locked, but neither read nor written.
	Unseen
	minHashValue
)

// ValueOf returns the hash of a value.
func ValueOf(value []byte) Value {
	v := Value(Hash(value))
	if v < minHashValue {
		v += minHashValue
	}
	return v
}

// Hash returns the first 8 bytes of the SHA-256 of text. Clients sample keys by this hash, so all of them sample the
// same keys.
func Hash(text []byte) uint64 {
	sum := sha256.Sum256(text)
	return binary.BigEndian.Uint64(sum[:])
}

// Share defines the sample of keys in a record: the keys whose hash is less than the Share, or all keys for [All].
type Share uint64

// All is the sample that has every key.
const All Share = math.MaxUint64

// ShareOf returns the sample that has the given fraction of all keys. ok is false unless the fraction is between 0 and
// 1.
func ShareOf(part float64) (s Share, ok bool) {
	switch {
	case !(part >= 0 && part <= 1): // also rejects NaN
		return 0, false
	case part == 1:
		return All, true
	}
	return Share(part * (1 << 64)), true
}

// Has reports whether the key with the given hash is in the sample.
func (s Share) Has(key uint64) bool { return key < uint64(s) || s == All }

// Pair is a key's hash with the value that was read or written.
type Pair struct {
	Key   uint64
	Value Value
}

// Line is a line of a record.
type Line struct {
	Kind Kind
	// Numbers has the numbers that precede the pairs. The elements that Kind does not use are 0.
	Numbers [4]uint64
	Pairs   []Pair
}

// TS returns Numbers[i] as a timestamp.
func (l *Line) TS(i int) ports.Timestamp { return ports.Timestamp(l.Numbers[i]) }

const hexDigits = "0123456789abcdef"

func appendNumber(to []byte, n uint64) []byte {
	to = append(to, ' ')
	for shift := 60; shift >= 0; shift -= 4 {
		to = append(to, hexDigits[n>>shift&15])
	}
	return to
}

// Append appends the text of the line.
func (l *Line) Append(to []byte) []byte {
	n, _ := l.Kind.layout()
	to = append(to, byte(l.Kind))
	for _, number := range l.Numbers[:max(n, 0)] {
		to = appendNumber(to, number)
	}
	for _, p := range l.Pairs {
		to = appendNumber(appendNumber(to, p.Key), uint64(p.Value))
	}
	return append(to, '\n')
}

// Parse parses a line without its newline, and reports whether it is valid. It reuses the memory of l.Pairs.
func (l *Line) Parse(text []byte) bool {
	if len(text) == 0 {
		return false
	}
	l.Kind, l.Numbers, l.Pairs = Kind(text[0]), [4]uint64{}, l.Pairs[:0]
	n, pairs := l.Kind.layout()
	text = text[1:]
	if n < 0 || len(text) < n*fieldWidth || !pairs && len(text) != n*fieldWidth {
		return false
	}
	for i := range l.Numbers[:n] {
		var ok bool
		l.Numbers[i], ok = parseNumber(text[i*fieldWidth:])
		if !ok {
			return false
		}
	}
	for text = text[n*fieldWidth:]; len(text) >= 2*fieldWidth; text = text[2*fieldWidth:] {
		key, keyOK := parseNumber(text)
		value, valueOK := parseNumber(text[fieldWidth:])
		if !keyOK || !valueOK {
			return false
		}
		l.Pairs = append(l.Pairs, Pair{key, Value(value)})
	}
	return len(text) == 0
}

// Truncated reports whether text is an incomplete line, such as a process leaves if it is killed during a write.
func Truncated(text []byte) bool {
	var l Line
	if len(text) == 0 || l.Parse(text) {
		return false
	}
	const zero = " 0000000000000000"
	text = slices.Clone(text)
	for range len(l.Numbers) {
		if text = append(text, zero[(len(text)-1)%fieldWidth:]...); l.Parse(text) {
			return true
		}
	}
	return false
}

// fieldWidth is the length of a number including the space before it.
const fieldWidth = 17

// parseNumber parses the space and number at the start of text, which must have at least fieldWidth bytes.
func parseNumber(text []byte) (n uint64, ok bool) {
	for _, c := range text[1:fieldWidth] {
		switch {
		case c >= '0' && c <= '9':
			c -= '0'
		case c >= 'a' && c <= 'f':
			c -= 'a' - 10
		default:
			return 0, false
		}
		n = n<<4 | uint64(c)
	}
	return n, text[0] == ' '
}
