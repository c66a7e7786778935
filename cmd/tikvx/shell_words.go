package main

import (
	"errors"
	"strings"

	"github.com/tikvx/tikvx/cmd/tikvx/internal/syntax"
	"github.com/tikvx/tikvx/internal/tupletext"
)

// parseWord decodes a key from a result of [syntax.SplitWords], and reports whether it was written as a tuple.
func (k *keyFlags) parseWord(word string) (key []byte, isTuple bool, err error) {
	if err := k.shell.checkEscapes(word, k.format); err != nil {
		return nil, false, err
	}
	if strings.HasPrefix(word, "(") {
		key, err = tupletext.Parse([]byte(word))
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
func (v *valueFlags) parseWord(s *interpreter, word string) ([]byte, error) {
	if strings.HasPrefix(word, "(") {
		return nil, usageError("VALUE: only keys can be tuples; quote a value that begins with (")
	}
	if err := s.checkEscapes(word, v.format); err != nil {
		return nil, usageError("VALUE: " + err.Error())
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

// checkEscapes fails if a word's escapes may be data, unless its format asks for escapes.
func (s *interpreter) checkEscapes(word, format string) error {
	if notation(format) == asEscaped {
		return nil
	}
	return s.doubts[word]
}

// appendData appends a key or value as an escaped line. s is nil outside the shell.
//
// If the shell would doubt that text's escapes, or silently read it back as other bytes, a terminal gets it in quotes.
// Other output stays in the one format that programs parse, and the first text that would be misread causes a warning.
func (s *interpreter) appendData(dst, data []byte) []byte {
	line := syntax.AppendEscaped(dst, data, "")
	if s == nil {
		return line
	}
	switch text := string(line[len(dst):]); {
	case s.printsToTerminal && (syntax.IsMisread(text) || syntax.NeedsQuotes(text)):
		return append(dst, syntax.WithoutPaths(string(syntax.AppendQuoted(nil, data)))...)
	case !s.warnedOfOutput && syntax.IsMisread(text):
		s.warnedOfOutput = true
		s.t.note("warning: a printed key or value has quotes or spaces around it, or looks like a flag; " +
			"put it in quotes to use it in a command")
	}
	return line
}
