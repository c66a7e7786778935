// Package redact keeps secrets out of messages: a private key that was given in place of its file's name, and the
// credentials in a URL. It is not internal, because the module clientgo needs it.
package redact

import (
	"encoding/base64"
	"errors"
	"io/fs"
	"regexp"
	"slices"
	"strings"
)

// Placeholder replaces a secret in a message.
const Placeholder = "[secret not shown]"

// PathError returns err. If that is an [fs.PathError] whose path contains a secret, it replaces the path first.
func PathError(err error) error {
	if e, ok := errors.AsType[*fs.PathError](err); ok && HasSecret(e.Path) {
		e.Path = "[a key or certificate in place of a file name]"
	}
	return err
}

// Text returns text, or [Placeholder] if text contains a secret.
func Text(text string) string {
	if HasSecret(text) {
		return Placeholder
	}
	return text
}

// HasSecret reports whether text contains a key, or a URL with credentials.
func HasSecret(text string) bool { return hasKey(text) || len(credentialsIn(text)) > 0 }

var (
	// keyMarkers occur in keys, and in no ordinary name. A rule about length or randomness would also hide paths.
	keyMarkers = []string{
		"-----BEGIN", "PRIVATE KEY-----", // PEM; a certificate's text may be followed by its key
		"\x02\x01\x00\x30", "\x02\x01\x01\x30", // DER: the version and the next tag of PKCS #8,
		"\x02\x01\x00\x02", "\x02\x01\x01\x04", // of PKCS #1 and of SEC 1
		"\x2a\x86\x48\x86\xf7\x0d\x01", // DER: the object identifier of PKCS, as in encrypted keys
		"openssh-key-v1\x00",
	}
	// tokenPattern matches an identity of age, and a JSON Web Token, as in the file AWS_WEB_IDENTITY_TOKEN_FILE.
	tokenPattern     = regexp.MustCompile(`(?i:AGE-(SECRET-KEY|PLUGIN)-[\w-]*1[a-z0-9]{30})|eyJ[\w-]{10,}\.eyJ`)
	lineBreakPattern = regexp.MustCompile(`\s|\\[nr]`)
	base64Pattern    = regexp.MustCompile(`[\w+/-]{12,}`)
)

// hasKey reports whether text contains a key, either as it is or in base64.
func hasKey(text string) bool {
	isInText := func(marker string) bool { return strings.Contains(text, marker) }
	if slices.ContainsFunc(keyMarkers, isInText) || tokenPattern.MatchString(text) {
		return true
	}
	for _, run := range base64Pattern.FindAllString(lineBreakPattern.ReplaceAllString(text, ""), -1) {
		run = strings.ReplaceAll(strings.ReplaceAll(run, "-", "+"), "_", "/")
		for offset := range 4 { // the key may follow a prefix, such as a folder
			decoded, _ := base64.RawStdEncoding.DecodeString(run[offset:]) // only an incomplete last group can fail
			if hasKey(string(decoded)) {
				return true
			}
		}
	}
	return false
}

var (
	// passwordPattern matches the password of a URL, which may contain any character, with its colon and its @. A colon
	// in the query, or in the text after the URL, begins no password.
	passwordPattern = regexp.MustCompile(`(?s)://[^/:\[?"\s]*(:.+@)`)
	// portPattern matches what passwordPattern finds in a URL that has a port, and an @ later in the text.
	portPattern      = regexp.MustCompile(`^:\d+[/?,"\s]`)
	parameterPattern = regexp.MustCompile(`(?i)[?&][\w-]*(?:secret|token|password|signature)[\w-]*(=[^&][^&"]*)`)
)

// credentialsIn returns the password and the secret parameters of a URL in text, with their delimiters.
func credentialsIn(text string) (found []string) {
	if m := passwordPattern.FindStringSubmatch(text); m != nil && !portPattern.MatchString(m[1]) {
		found = append(found, m[1])
	}
	for _, m := range parameterPattern.FindAllStringSubmatch(text, -1) {
		found = append(found, m[1])
	}
	return found
}
