package certs

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// KeyTexts returns a new private key in the forms in which users keep it in a variable, by the form's name.
func KeyTexts(t testing.TB) map[string]string {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	require.NoError(t, err)
	der, err := x509.MarshalPKCS8PrivateKey(key)
	require.NoError(t, err)
	text := string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}))
	return map[string]string{
		"PEM":              text,
		"escaped newlines": strings.ReplaceAll(text, "\n", `\n`),
		"one line":         strings.ReplaceAll(text, "\n", " "),
		"base64 of PEM":    base64.StdEncoding.EncodeToString([]byte(text)),
		"base64 of DER":    base64.StdEncoding.EncodeToString(der),
	}
}

var encodedPattern = regexp.MustCompile(`[A-Za-z0-9+/]+`)

// RequireHidden fails the test if message has twelve successive letters or digits of secret.
func RequireHidden(t testing.TB, secret, message string) {
	t.Helper()
	for _, run := range encodedPattern.FindAllString(secret, -1) {
		for ; len(run) >= 12; run = run[1:] {
			if strings.Contains(message, run[:12]) {
				t.Fatalf("the secret is shown: %s", message)
			}
		}
	}
}

// RequireHiddenInError is [RequireHidden] for the text and the fields of err, and of each error that it wraps.
func RequireHiddenInError(t testing.TB, secret string, err error) {
	t.Helper()
	require.Error(t, err)
	for ; err != nil; err = errors.Unwrap(err) {
		RequireHidden(t, secret, fmt.Sprintf("%v %#v", err, err))
	}
}
