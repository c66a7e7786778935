package backup

import (
	"io"
	"strings"
)

// A base's note is uploaded before the base, so it records the size of the file and not that of the encrypted object.
// With age, that size follows from the file's size and the recipients (age-encryption.org/v1).
const (
	// ageIntro is the first line of the header.
	ageIntro = "age-encryption.org/v1\n"
	// ageFraming is the size of the header's first and last line, and of the payload's nonce.
	ageFraming = 22 + 48 + 16
	// Each chunk of the payload has an authentication tag.
	ageChunk, ageTag = 64 << 10, 16
	// The header has a stanza for each recipient: an X25519 key, or a hybrid post-quantum key.
	x25519Stanza, hybridStanza = 98, 1557
	// x25519RecipientLen is the length of an X25519 public key as text.
	x25519RecipientLen = 62
)

// leastSize returns a lower bound for the size of a file's object. fileSize is 0 if it is not known.
func (s objectSet) leastSize(e entry, fileSize int64, recipients []string) int64 {
	expected := stanzasSize(recipients)
	if fileSize == 0 || expected == 0 || s[e] == nil || !s[e][0].isEncrypted() {
		return fileSize
	}
	if s.fits(e, fileSize) {
		return s[e][0].Size
	}
	return sizeWithoutStanzas(fileSize) + expected
}

// fits reports whether an object has exactly the size of its file, or that of the file encrypted with age. A run with
// other recipients may have uploaded the object, so any whole number of stanzas is accepted.
func (s objectSet) fits(e entry, fileSize int64) bool {
	o := s[e][0]
	if fileSize == 0 {
		return false
	}
	if !o.isEncrypted() {
		return o.Size == fileSize
	}
	stanzas := o.Size - sizeWithoutStanzas(fileSize)
	return stanzas > 0 && (stanzas%x25519Stanza == 0 || stanzas%hybridStanza == 0)
}

func sizeWithoutStanzas(fileSize int64) int64 {
	return ageFraming + fileSize + (fileSize+ageChunk-1)/ageChunk*ageTag
}

// hasOtherCipher reports whether an object does not begin like the output of age.
func (c *Copy) hasOtherCipher(o Object) (bool, error) {
	if o.Archived {
		return false, errArchived
	}
	body, err := c.store.Open(c.ctx, o.Name)
	if err != nil {
		return false, storeError(c.ctx, err)
	}
	defer body.Close()
	head := make([]byte, len(ageIntro))
	if _, err := io.ReadFull(body, head); err != nil {
		return false, storeError(c.ctx, err)
	}
	return string(head) != ageIntro, nil
}

// stanzasSize returns the size of the recipients' stanzas, or 0 unless all are native keys of age.
func stanzasSize(recipients []string) (size int64) {
	for _, key := range recipients {
		switch {
		case strings.HasPrefix(key, "age1pq1"):
			size += hybridStanza
		case strings.HasPrefix(key, "age1") && len(key) == x25519RecipientLen:
			size += x25519Stanza
		default:
			return 0
		}
	}
	return size
}
