package tuplecodec

import (
	"strconv"
	"strings"
)

// keyspacePrefix is the length of a keyspace's prefix: 'x' or 'r', and an ID of three bytes.
const keyspacePrefix = 4

// ReplaceQuoted replaces the quoted keys in a text by their tuples, as [DescribeQuoted] gives them. It keeps the value
// of a pair "key"="value".
func ReplaceQuoted(text string) string {
	var b strings.Builder
	for i := 0; i < len(text); {
		if text[i] == '"' && !strings.HasSuffix(text[:i], `"=`) && !strings.HasSuffix(text[:i], `\`) {
			quoted, _ := strconv.QuotedPrefix(text[i:])
			if tuple, ok := DescribeQuoted(quoted); ok {
				b.WriteString(tuple)
				i += len(quoted)
				continue
			}
		}
		b.WriteByte(text[i])
		i++
	}
	return b.String()
}

// DescribeQuoted returns the tuple of a key that is quoted as in Go. A keyspace's prefix and the last byte of a range's
// bound stay strings: "x\x00\x00\x07"+("room", 1)+"\xff". It reports false for a key without escapes, since words such
// as "!password" are tuples only by accident.
func DescribeQuoted(quoted string) (string, bool) {
	key, err := strconv.Unquote(quoted)
	if err != nil || !strings.Contains(quoted, `\x`) {
		return "", false
	}
	var head []byte
	if len(key) > keyspacePrefix && (key[0] == 'x' || key[0] == 'r') && key[1] < ' ' {
		head = append(strconv.AppendQuote(nil, key[:keyspacePrefix]), '+')
		key = key[keyspacePrefix:]
	}
	if text, ok := AppendText(head, []byte(key)); ok {
		return string(text), true
	}
	last := len(key) - 1
	if text, ok := AppendText(head, []byte(key[:last])); ok && (key[last] == 0 || key[last] == 0xFF) {
		return string(text) + "+" + strconv.Quote(key[last:]), true
	}
	return "", false
}
