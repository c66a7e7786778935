package dial

import (
	"bytes"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/tikvx/tikvx/internal/textfile"
	"github.com/tikvx/tikvx/ports/redact"
)

// pemFile is a file of certificates or keys.
type pemFile struct {
	path string
	// saved is the content of the file. text is that content converted to UTF-8 with LF line endings.
	saved, text []byte
	// textErr is set if the file is not valid text. Its blocks may still be usable, since they are ASCII.
	textErr error
}

// readPEM reads a file. The file may be a concatenation of files that start with a byte-order mark or lack a final
// newline. content says, for an error, what the file should contain.
func readPEM(path, content string) (*pemFile, error) {
	saved, err := os.ReadFile(path)
	if err != nil {
		return nil, fmt.Errorf("%w; give the path of a readable PEM file with %s", redact.PathError(err), content)
	}
	f := &pemFile{path: path, saved: saved}
	if f.text, f.textErr = textfile.Decode(saved); f.textErr != nil {
		f.text = saved
	}
	for _, r := range [][2]string{{"\ufeff", ""}, {"\r\n", "\n"}, {"\r", "\n"}, {"----------BEGIN", "-----\n-----BEGIN"}} {
		f.text = bytes.ReplaceAll(f.text, []byte(r[0]), []byte(r[1]))
	}
	return f, nil
}

// pemKind is the kind of a PEM block: the end of the block's type name, in lower case.
type pemKind string

const (
	pemCertificate pemKind = "certificate"
	pemPrivateKey  pemKind = "private key"
)

// check returns an error with the cause if the file has no usable block of the kind.
func (f *pemFile) check(kind pemKind) error {
	var types []string
	for block, rest := pem.Decode(f.text); block != nil; block, rest = pem.Decode(rest) {
		switch name := strings.ToLower(block.Type); {
		case name != string(kind) && (kind != pemPrivateKey || !strings.HasSuffix(name, string(kind))):
			types = append(types, block.Type)
		case name == "encrypted private key" || strings.Contains(block.Headers["Proc-Type"], "ENCRYPTED"):
			return fmt.Errorf("%s: line %d: the private key is encrypted; decrypt it with \"openssl pkey\"",
				f.path, f.lineOf("-----BEGIN "+block.Type))
		default:
			return nil
		}
	}
	return fmt.Errorf("%s: no %s in PEM form%s", f.path, kind, f.describe(kind, slices.Compact(types)))
}

// describe explains why the file has no block of the kind. The result starts with a colon. types lists the types of the
// file's other blocks.
func (f *pemFile) describe(kind pemKind, types []string) string {
	begins := bytes.Count(f.text, []byte("-----BEGIN "))
	switch {
	case len(types) > 0 && !bytes.Contains(f.text, []byte(strings.ToUpper(string(kind))+"-----")):
		return fmt.Sprintf(": line %d begins a block of type %q", f.lineOf("-----BEGIN "+types[0]), types[0])
	case begins > 0:
		return fmt.Sprintf(": the block in line %d is incomplete, indented, damaged or of another type",
			f.lineOf("-----BEGIN "))
	case len(bytes.TrimSpace(f.text)) == 0:
		return ": the file is empty"
	case isDERCertificate(f.saved):
		return `: the file is a certificate in DER; convert it with "openssl x509 -inform der"`
	case f.textErr != nil && f.saved[0] == 0x30: // the tag of an ASN.1 sequence
		return `: the file is in DER or PKCS #12; convert it with "openssl pkey -inform der" or "openssl pkcs12"`
	case f.textErr != nil:
		return ": " + f.textErr.Error()
	}
	return ": no line begins with -----BEGIN"
}

func isDERCertificate(data []byte) bool {
	_, err := x509.ParseCertificate(data)
	return err == nil
}

// lineOf returns the number of the first line that contains part.
func (f *pemFile) lineOf(part string) int {
	before, _, _ := bytes.Cut(f.text, []byte(part))
	return 1 + bytes.Count(before, []byte("\n"))
}
