package record

import (
	"crypto/sha256"
	"encoding/binary"
	"math"
	"slices"

	"github.com/tikvx/tikvx/ports"
)

// Version is that of the format.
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

// numbers returns how many numbers a line has before its pairs, and whether it has pairs; -1 for what is no kind.
func (k Kind) numbers() (n int, pairs bool) {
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

// Value stands for a value: its hash, or one of the constants.
type Value uint64

const (
	// Absent is that of a key without a value.
	Absent Value = iota
	// Present is that of a key whose value was not read.
	Present
	// Unseen says nothing: the key was locked, and neither read nor written.
	Unseen
	hashes
)

// ValueOf returns the hash of a value.
func ValueOf(value []byte) Value {
	v := Value(Hash(value))
	if v < hashes {
		v += hashes
	}
	return v
}

// Hash returns the first 8 bytes of SHA-256. All clients select keys by it, so that they select the same.
func Hash(text []byte) uint64 {
	sum := sha256.Sum256(text)
	return binary.BigEndian.Uint64(sum[:])
}

// Share is the sample of keys that a record has: those whose hash is less, or all.
type Share uint64

// All is the sample that has every key.
const All Share = math.MaxUint64

// ShareOf returns the sample that has a part of the keys, from 0 to 1. It reports whether there is one.
func ShareOf(part float64) (s Share, ok bool) {
	switch {
	case !(part >= 0 && part <= 1): // NaN, too
		return 0, false
	case part == 1:
		return All, true
	}
	return Share(part * (1 << 64)), true
}

// Has reports whether the sample has a key with a hash.
func (s Share) Has(key uint64) bool { return key < uint64(s) || s == All }

// Pair is a key with what it had, or was given.
type Pair struct {
	Key   uint64
	Value Value
}

// Line is a line of a record.
type Line struct {
	Kind Kind
	// Numbers are those before the pairs; a kind without so many leaves the rest 0.
	Numbers [4]uint64
	Pairs   []Pair
}

// TS returns a number as a timestamp.
func (l *Line) TS(i int) ports.Timestamp { return ports.Timestamp(l.Numbers[i]) }

const digits = "0123456789abcdef"

func appendNumber(to []byte, n uint64) []byte {
	to = append(to, ' ')
	for shift := 60; shift >= 0; shift -= 4 {
		to = append(to, digits[n>>shift&15])
	}
	return to
}

// Append appends the text of the line.
func (l *Line) Append(to []byte) []byte {
	n, _ := l.Kind.numbers()
	to = append(to, byte(l.Kind))
	for _, number := range l.Numbers[:max(n, 0)] {
		to = appendNumber(to, number)
	}
	for _, p := range l.Pairs {
		to = appendNumber(appendNumber(to, p.Key), uint64(p.Value))
	}
	return append(to, '\n')
}

// Parse reads a line without its end. It reuses the memory of the pairs. It reports whether the text is a line.
func (l *Line) Parse(text []byte) bool {
	if len(text) == 0 {
		return false
	}
	l.Kind, l.Numbers, l.Pairs = Kind(text[0]), [4]uint64{}, l.Pairs[:0]
	n, pairs := l.Kind.numbers()
	text = text[1:]
	if n < 0 || len(text) < n*width || !pairs && len(text) != n*width {
		return false
	}
	for i := range l.Numbers[:n] {
		var ok bool
		if l.Numbers[i], ok = number(text[i*width:]); !ok {
			return false
		}
	}
	for text = text[n*width:]; len(text) >= 2*width; text = text[2*width:] {
		key, one := number(text)
		value, two := number(text[width:])
		if !one || !two {
			return false
		}
		l.Pairs = append(l.Pairs, Pair{key, Value(value)})
	}
	return len(text) == 0
}

// Truncated reports whether a text is the beginning of a line, as a process leaves it that is killed while it writes.
func Truncated(text []byte) bool {
	var l Line
	if len(text) == 0 || l.Parse(text) {
		return false
	}
	const zero = " 0000000000000000"
	text = slices.Clone(text)
	for range len(l.Numbers) {
		if text = append(text, zero[(len(text)-1)%width:]...); l.Parse(text) {
			return true
		}
	}
	return false
}

// width is the length of a number and the space before it.
const width = 17

// number reads the number at the beginning of a text that is long enough.
func number(text []byte) (n uint64, ok bool) {
	for _, c := range text[1:width] {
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
