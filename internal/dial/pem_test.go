package dial_test

import (
	"encoding/binary"
	"encoding/pem"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/internal/dial"
	"github.com/tikvx/tikvx/tests/support/certs"
)

// pemTexts returns the texts of a new authority's certificate, and of a client's certificate and key.
func pemTexts(t *testing.T) (ca, cert, key string) {
	authority, files := certs.New(t), certs.In(t.TempDir())
	authority.WriteCA(files)
	authority.WritePair(files)
	read := func(path string) string {
		text, err := os.ReadFile(path)
		require.NoError(t, err)
		return string(text)
	}
	return read(files.CA), read(files.Cert), read(files.Key)
}

// securityOf saves three texts as the files ca, cert and key of the working directory.
func securityOf(t *testing.T, ca, cert, key string) dial.Security {
	for path, text := range map[string]string{"ca": ca, "cert": cert, "key": key} {
		require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
	}
	return dial.Security{CA: "ca", Cert: "cert", Key: "key"}
}

func TestResavedPEMFilesGiveTheSameCertificates(t *testing.T) {
	t.Chdir(t.TempDir())
	ca, cert, key := pemTexts(t)
	other, _, _ := pemTexts(t)
	want, err := securityOf(t, ca+other, cert, key).Config()
	require.NoError(t, err)
	for name, save := range map[string]func(string) string{
		"BOM":             func(s string) string { return "\ufeff" + s },
		"CRLF":            func(s string) string { return strings.ReplaceAll(s, "\n", "\r\n") },
		"CR":              func(s string) string { return strings.ReplaceAll(s, "\n", "\r") },
		"no last newline": strings.TrimSpace,
		"Latin-1 comment": func(s string) string { return "# M\xfcller\n\n" + s },
		"UTF-16": func(s string) string {
			var b []byte
			for _, r := range "\ufeff" + s {
				b = binary.LittleEndian.AppendUint16(b, uint16(r))
			}
			return string(b)
		},
	} {
		got, err := securityOf(t, save(ca)+save(other), save(cert), save(key)).Config()
		require.NoError(t, err, name)
		require.True(t, want.RootCAs.Equal(got.RootCAs), name)
		require.Equal(t, want.Certificates[0].Certificate, got.Certificates[0].Certificate, name)
	}
}

func TestUnusablePEMFileIsRejectedWithItsCause(t *testing.T) {
	t.Chdir(t.TempDir())
	ca, cert, key := pemTexts(t)
	_, _, otherKey := pemTexts(t)
	der := func(text string) string {
		block, _ := pem.Decode([]byte(text))
		return string(block.Bytes)
	}
	block := func(kind string, headers map[string]string) string {
		return string(pem.EncodeToMemory(&pem.Block{Type: kind, Headers: headers, Bytes: []byte("x")}))
	}
	legacy := block("RSA PRIVATE KEY", map[string]string{"Proc-Type": "4,ENCRYPTED"})
	for want, texts := range map[string][3]string{
		"^key: line 2: the private key is encrypted":     {ca, cert, "\n" + block("ENCRYPTED PRIVATE KEY", nil)},
		"^key: line 1: the private key is encrypted":     {ca, cert, legacy},
		`^cert: no certificate .* type ".*PRIVATE KEY"$`: {ca, key, cert},
		`^cert: no certificate .*"CERTIFICATE REQUEST"$`: {ca, block("CERTIFICATE REQUEST", nil), key},
		`^key: no private key .* type "CERTIFICATE"$`:    {ca, cert, cert},
		"^ca: .* a certificate in DER":                   {der(ca), cert, key},
		"^key: .* in DER or PKCS #12":                    {ca, cert, der(key)},
		"^ca: .* line 1 is incomplete":                   {ca[:100], cert, key},
		"^ca: .* the file is empty":                      {"\n", cert, key},
		"^ca: .* line 1: a zero byte: .* UTF-32":         {"\xff\xfe\x00\x00", cert, key},
		"^ca: no certificate in PEM form is valid":       {block("CERTIFICATE", nil), cert, key},
		"^cert with key: .* does not match":              {ca, cert, otherKey},
	} {
		_, err := securityOf(t, texts[0], texts[1], texts[2]).Config()
		require.Error(t, err, want)
		require.Regexp(t, want, err.Error())
	}
}

func TestMissingPEMFileIsNamedByItsContent(t *testing.T) {
	ca, cert, key := pemTexts(t)
	s := securityOf(t, ca, cert, key)
	for _, c := range []struct{ path, content string }{
		{s.Key, "the client's key"}, {s.Cert, "the client's certificate"}, {s.CA, "the CA's certificate"},
	} {
		require.NoError(t, os.Remove(c.path))
		_, err := s.Config()
		require.ErrorIs(t, err, os.ErrNotExist)
		require.ErrorContains(t, err, c.path)
		require.ErrorContains(t, err, "give the path of a readable PEM file with "+c.content)
	}
}
