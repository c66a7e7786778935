package ports

import (
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"
)

// maxRedacted is the length in bytes at which [Redact] truncates a message.
const maxRedacted = 300

// Redact makes a server's error message safe to display: keys and values become "?", control characters are escaped,
// and a long message is truncated. TiKV and PD print keys as byte lists, in hexadecimal or in quotes, usually after a
// label such as "key" (tikv: components/log_wrappers, src/storage/errors.rs). Anything that could be a key is redacted.
func Redact(text string) string {
	r := redactor{rest: text}
	for r.rest != "" {
		if r.out.Len() >= maxRedacted {
			r.out.WriteString("…")
			break
		}
		r.next()
	}
	return r.out.String()
}

// redactor copies a message token by token, and replaces everything that could be a key.
type redactor struct {
	rest string
	out  strings.Builder
	// afterLabel is true after a label such as "key", so the next token is treated as a key. labelDepth is the bracket
	// depth of that label. In brackets that open after the label, every token that could be a key is redacted.
	afterLabel        bool
	depth, labelDepth int
	// afterAssignment is true if a colon or an equals sign has followed the label.
	afterAssignment bool
}

// next copies or redacts one token.
func (r *redactor) next() {
	switch c := r.rest[0]; {
	case wordLen(r.rest) > 0:
		r.copyWord(r.take(wordLen(r.rest)))
	case quoteLen(r.rest) > 0:
		r.quoted(r.take(quoteLen(r.rest)))
	case byteListLen(r.rest) > 0:
		r.take(byteListLen(r.rest))
		r.hide("[?]")
	case strings.HasPrefix(r.rest, "‹"): // TiKV puts these markers around user data if security.redact-info-log = "marker"
		_, r.rest, _ = strings.Cut(r.rest, "›")
		r.hide("?")
	case strings.IndexByte("([{", c) >= 0:
		r.depth++
		r.out.WriteString(r.take(1))
	case strings.IndexByte(")]}", c) >= 0:
		r.depth--
		r.afterLabel = r.afterLabel && r.depth > r.labelDepth
		r.out.WriteString(r.take(1))
	default:
		r.copyRune()
	}
}

// take removes the next n bytes and returns them.
func (r *redactor) take(n int) string {
	piece := r.rest[:n]
	r.rest = r.rest[n:]
	return piece
}

// hide writes a placeholder instead of a key.
func (r *redactor) hide(placeholder string) {
	r.out.WriteString(placeholder)
	r.afterLabel = r.afterLabel && r.depth > r.labelDepth
}

func (r *redactor) copyWord(w string) {
	switch {
	case w == "Some" || w == "None":
		r.out.WriteString(w)
	case isHexKey(w, r.afterLabel), r.afterLabel && r.afterAssignment && !isKeyLabel(w):
		r.hide("?")
	default:
		r.out.WriteString(w)
		if isKeyLabel(w) {
			r.afterLabel, r.afterAssignment, r.labelDepth = true, false, r.depth
			return
		}
		r.afterLabel = r.afterLabel && r.depth > r.labelDepth
	}
}

// quoted handles a quotation mark. If the quoted string follows a label, it is redacted; otherwise its content is
// scanned like other text. In nested quotations the marks are escaped with backslashes. The closing mark has as many
// backslashes as the opening mark, plus any escaped backslashes at the end of the content.
func (r *redactor) quoted(mark string) {
	if !r.afterLabel {
		r.out.WriteString(mark)
		return
	}
	for r.rest != "" {
		n := quoteLen(r.rest)
		r.take(max(n, 1))
		if n%(2*len(mark)) == len(mark) {
			break
		}
	}
	r.hide(mark + "?" + mark)
}

// copyRune copies a character that is not part of a word, and escapes it if it is not printable.
func (r *redactor) copyRune() {
	c, size := utf8.DecodeRuneInString(r.rest)
	piece := r.take(size)
	switch {
	case c == utf8.RuneError && size == 1:
		r.out.WriteString(`\x` + strconv.FormatUint(uint64(piece[0]), 16))
	case !unicode.IsPrint(c):
		quoted := strconv.QuoteRune(c)
		r.out.WriteString(quoted[1 : len(quoted)-1])
	default:
		r.out.WriteString(piece)
	}
	switch c {
	case ':', '=':
		r.afterAssignment = true
	case ',', ';', '.':
		r.afterLabel = r.afterLabel && r.depth > r.labelDepth
	}
}

// wordLen returns the length of the word at the start of text, or 0.
func wordLen(text string) int {
	n := 0
	for n < len(text) && (text[n] == '_' ||
		'0' <= text[n] && text[n] <= '9' || 'a' <= text[n]|0x20 && text[n]|0x20 <= 'z') {
		n++
	}
	return n
}

// quoteLen returns the length of the quotation mark at the start of text, including its backslashes, or 0.
func quoteLen(text string) int {
	if n := len(text) - len(strings.TrimLeft(text, `\`)); n < len(text) && text[n] == '"' {
		return n + 1
	}
	return 0
}

// byteListLen returns the length of the byte list, such as "[97, 98]", at the start of text, or 0.
func byteListLen(text string) int {
	if text[0] != '[' {
		return 0
	}
	n := 1 + len(text[1:]) - len(strings.TrimLeft(text[1:], "0123456789, "))
	if n == 1 || n < len(text) && text[n] != ']' {
		return 0
	}
	return min(n+1, len(text))
}

// isKeyLabel reports whether a word usually precedes a key or a value.
func isKeyLabel(w string) bool {
	w = strings.ToLower(w)
	for _, end := range [...]string{
		"key", "keys", "range", "start", "end", "bound", "primary", "secondaries", "value", "values",
	} {
		if strings.HasSuffix(w, end) {
			return true
		}
	}
	return false
}

// isHexKey reports whether a word could be a key in hexadecimal. Unless it follows a label, it must have at least 8
// characters and must not be a decimal number.
func isHexKey(w string, afterLabel bool) bool {
	const digits = "0123456789"
	if len(w)%2 != 0 || strings.Trim(w, digits+"abcdefABCDEF") != "" {
		return false
	}
	return afterLabel || len(w) >= 8 && strings.Trim(w, digits) != ""
}
