package main

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
)

// flagWithValue matches the start of a word such as --prefix=user/.
var flagWithValue = regexp.MustCompile(`^--[a-z-]+=`)

// singleQuotedParen begins the result of [splitWords] for a word that begins with '(, which is how a tuple is written
// for a POSIX shell. It is the octal escape of the parenthesis, which no other result has.
const singleQuotedParen = `\050`

// splitWords splits a line of the shell into arguments. A comment has none.
//
// A tuple stays as it was written. Any other word loses its quotes, and is returned in the notation [asEscaped]. Its
// first character is escaped too if it would otherwise pass for a tuple, or for a flag although it was quoted. The
// commands decode keys and values with [keyFlags.parseWord] and [valueFlags.parseWord].
func splitWords(line string) (words []string, err error) {
	line = strings.TrimLeft(line, blanks)
	if strings.HasPrefix(line, "#") {
		return nil, nil
	}
	for line != "" {
		flag := flagWithValue.FindString(line)
		var word string
		if word, line, err = cutWord(line[len(flag):]); err != nil {
			return nil, usageError(fmt.Sprintf("word %d: %v", len(words)+1, err))
		}
		words = append(words, flag+word)
		line = strings.TrimLeft(line, blanks)
	}
	return words, nil
}

func cutWord(text string) (word, rest string, err error) {
	if strings.HasPrefix(text, "(") {
		_, rest, err = cutTuple(text)
		if err == nil && !endsWord(rest) {
			err = errors.New("text follows the tuple")
		}
		if err != nil {
			return "", "", fmt.Errorf("%w; quote a word that is not a tuple", err)
		}
		return text[:len(text)-len(rest)], rest, nil
	}
	var data []byte
	for rest = text; !endsWord(rest); {
		cut := cutCharacter
		if isQuote(rest[0]) {
			cut = cutQuoted
		}
		if data, rest, err = cut(data, rest); err != nil {
			return "", "", err
		}
	}
	if strings.HasPrefix(text, "'(") {
		return string(appendPrintable([]byte(singleQuotedParen), data[1:], "")), rest, nil
	}
	if len(data) > 0 && (data[0] == '(' || data[0] == '-' && text[0] != '-') {
		return string(appendPrintable(fmt.Appendf(nil, `\x%02x`, data[0]), data[1:], "")), rest, nil
	}
	return string(appendPrintable(nil, data, "")), rest, nil
}

func endsWord(rest string) bool { return rest == "" || strings.IndexByte(blanks, rest[0]) >= 0 }

// parseWord decodes a key from a result of [splitWords], and reports whether it was written as a tuple.
func (k *keyFlags) parseWord(word string) (key []byte, isTuple bool, err error) {
	if strings.HasPrefix(word, "(") {
		key, _, err = cutTuple(word)
		return key, true, err
	}
	if k.isTuple() && strings.HasPrefix(word, singleQuotedParen) {
		return nil, false, errors.New("in the shell a tuple has no quotes around it")
	}
	key, err = parseEscaped([]byte(word))
	if err == nil && notation(k.format) != asEscaped && !k.isTuple() { // those two are decoded already
		key, err = notation(k.format).parse(key)
	}
	return key, false, err
}

// parseWord decodes a value from a result of [splitWords].
func (v *valueFlags) parseWord(word string) ([]byte, error) {
	if strings.HasPrefix(word, "(") {
		return nil, usageError("VALUE: only keys are tuples; quote a value that begins with (")
	}
	value, err := parseEscaped([]byte(word))
	if err == nil && notation(v.format) != asEscaped {
		value, err = notation(v.format).parse(value)
	}
	if err != nil {
		return nil, usageError("VALUE: " + err.Error())
	}
	return value, nil
}
