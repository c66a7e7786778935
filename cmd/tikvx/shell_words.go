package main

import (
	"errors"
	"strings"

	"github.com/tikvx/tikvx/cmd/tikvx/internal/syntax"
)

// parseWord decodes a key from a result of [syntax.SplitWords], and reports whether it was written as a tuple.
func (k *keyFlags) parseWord(word string) (key []byte, isTuple bool, err error) {
	if strings.HasPrefix(word, "(") {
		key, err = syntax.ParseTuple([]byte(word))
		return key, true, err
	}
	if k.isTuple() && strings.HasPrefix(word, syntax.SingleQuotedParen) {
		return nil, false, errors.New("in the shell, write a tuple without quotes around it")
	}
	key, err = syntax.Unescape([]byte(word))
	if err == nil && notation(k.format) != asEscaped && !k.isTuple() { // those two are decoded already
		key, err = notation(k.format).parse(key)
	}
	return key, false, err
}

// parseWord decodes a value from a result of [syntax.SplitWords].
func (v *valueFlags) parseWord(word string) ([]byte, error) {
	if strings.HasPrefix(word, "(") {
		return nil, usageError("VALUE: only keys can be tuples; quote a value that begins with (")
	}
	value, err := syntax.Unescape([]byte(word))
	if err == nil && notation(v.format) != asEscaped {
		value, err = notation(v.format).parse(value)
	}
	if err != nil {
		return nil, usageError("VALUE: " + err.Error())
	}
	return value, nil
}

// appendData appends a key or value as an escaped line. s is nil outside the shell.
//
// If the shell would silently read that text back as other bytes, a terminal gets it in quotes. Other output stays in
// the one format that programs parse, and the first such text causes a warning.
func (s *interpreter) appendData(dst, data []byte) []byte {
	line := syntax.AppendEscaped(dst, data, "")
	switch {
	case s == nil || s.warnedOfOutput || !syntax.IsMisread(string(line[len(dst):])):
	case s.printsToTerminal:
		return syntax.AppendQuoted(dst, data)
	default:
		s.warnedOfOutput = true
		s.t.note("warning: a printed key or value has quotes or spaces around it, or looks like a flag; " +
			"put it in quotes to use it in a command")
	}
	return line
}
