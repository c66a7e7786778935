package redact

import (
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"net/url"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func TestKeysAreRecognizedInEachEncoding(t *testing.T) {
	rsaKey, ecKey := must(rsa.GenerateKey(rand.Reader, 1024)), must(ecdsa.GenerateKey(elliptic.P384(), rand.Reader))
	_, edKey, err := ed25519.GenerateKey(rand.Reader)
	require.NoError(t, err)
	encode := base64.RawURLEncoding.EncodeToString
	keys := [][]byte{
		x509.MarshalPKCS1PrivateKey(rsaKey), must(x509.MarshalECPrivateKey(ecKey)),
		must(x509.MarshalPKCS8PrivateKey(rsaKey)), must(x509.MarshalPKCS8PrivateKey(edKey)),
		[]byte("# a comment\nAGE-SECRET-KEY-1" + rand.Text() + rand.Text()),
		[]byte(encode([]byte(`{"alg":"RS256"}`)) + "." + encode([]byte(`{"sub":"a"}`)) + "." + rand.Text()),
	}
	for i, key := range keys {
		text := string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key}))
		body := strings.Split(text, "-----")[2]
		for form, secret := range []string{
			string(key), text, body, strings.ReplaceAll(body, "\n", `\n`), "/etc/tikv/" + strings.TrimSpace(body),
			encode(key), encode([]byte("Bag Attributes\n" + text)), encode([]byte(body)), url.QueryEscape(text),
		} {
			require.Equal(t, Placeholder, Text(secret), "key %d, form %d", i, form)
		}
	}
}

func TestOrdinaryNamesAreShown(t *testing.T) {
	for _, name := range []string{
		"", "client.key", "ca.pem\n", `C:\Users\Ada\new keys\PRIVATE KEY.pem`, "age-secret-key-2024.txt",
		"/home/Ada/Projects/MyShop2/Certificates/Production/TiKV/ClientKeyForTheSecondCluster",
		"/var/lib/kubelet/pods/6f1c0b1e-93d2-4c57-8a41-0d5e7b2f9c33/volumes/kubernetes.io~secret/tls/tls.key",
		"tikv://pd1:2379,pd2:2379?ca=/home/ada@example.com/ca.pem&key=secret.key", "http://[::1]:2379/a@b",
		"s3://bucket/ada@example.com/12:00?force-path-style=true", "tikv://pd?ca=C:/ada@example.com/ca.pem",
		`{"site":"https://example.com","mail":"ada@example.com"}`, `["http://example.com:80","ada@example.com"]`,
		"see https://example.com or write to: ada@example.com",
	} {
		require.Equal(t, name, Text(name))
		require.Nil(t, NewFilter([]string{name}), name)
	}
}

func TestFilterKeepsTheRestOfAMessage(t *testing.T) {
	key := must(x509.MarshalECPrivateKey(must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))))
	text := base64.RawStdEncoding.EncodeToString(key)
	first, second := text[:64], text[64:]
	f := NewFilter([]string{"--key", first, second, "--ca", "/etc/certificates/ca.pem", "http://ada:pw@pd"})
	for message, want := range map[string]string{
		"open " + first + `\n` + second + ": not found": "open %: not found",
		`unknown command "` + second + `"`:              `unknown command "%"`,
		first[:20] + ": mkdir " + first[30:]:            "%: mkdir %",
		"open /etc/certificates/ca.pem":                 "open /etc/certificates/ca.pem",
		"open http:/ada:pw@pd: pw":                      "open http:/ada%pd: pw",
	} {
		require.Equal(t, strings.ReplaceAll(want, "%", Placeholder), f.Apply(message))
	}
}

func TestFilterEndsAParameterWithItsURL(t *testing.T) {
	f := NewFilter([]string{`{"next":"https://example.com?token=abc","note":"no such keyspace"}`})
	require.Equal(t, "token"+Placeholder+": no such keyspace", f.Apply("token=abc: no such keyspace"))
}
