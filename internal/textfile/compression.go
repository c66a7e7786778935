package textfile

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"strings"
)

// Decompress returns the content of a file, through unzip if gzip has compressed it. It recognizes gzip by its first
// two bytes, with which no text begins. Any other compression causes an [*Error].
func Decompress(file *bufio.Reader, unzip func(*bufio.Reader) (io.Reader, error)) (io.Reader, error) {
	switch magic, err := file.Peek(2); {
	case string(magic) == "\x1f\x8b":
		return unzip(file)
	case errors.Is(err, io.EOF):
		return bytes.NewReader(magic), nil
	case err != nil:
		return file, err
	}
	return file, rejectOtherCompression(file)
}

// rejectOtherCompression returns an error if xz, zstd, bzip2, lz4 or zip has compressed the input, or if reading it
// fails. The caller has peeked at two bytes. Text from a pipe waits for further bytes only if it begins like such a
// format.
func rejectOtherCompression(r *bufio.Reader) error {
	start, err := r.Peek(2)
	switch string(start) {
	case "\xfd7", "\x28\xb5", "P*", "BZ", "\x04\x22", "\x02\x21", "PK":
		start, err = r.Peek(10)
	}
	name := ""
	switch text := string(start); {
	case err != nil && !errors.Is(err, io.EOF): // Peek has consumed it, so no later read may return it
		return err
	case strings.HasPrefix(text, "\xfd7zXZ\x00"):
		name = "xz"
	case strings.HasPrefix(text, "\x28\xb5\x2f\xfd"), strings.HasPrefix(text, "P*M\x18"): // pzstd begins with the latter
		name = "zstd"
	case strings.HasPrefix(text, "BZh") && strings.HasSuffix(text, "1AY&SY"):
		name = "bzip2"
	case strings.HasPrefix(text, "\x04\x22\x4d\x18"), strings.HasPrefix(text, "\x02\x21\x4c\x18"): // the latter: lz4 -l
		name = "lz4"
	case strings.HasPrefix(text, "PK\x03\x04"), strings.HasPrefix(text, "PK\x05\x06"): // the latter has no files
		return &Error{Cause: "the input is a zip archive, but only gzip is read; extract the file with unzip -p, " +
			"or save a spreadsheet as CSV"}
	default:
		return nil
	}
	return &Error{Cause: "the input is compressed with " + name + ", but only gzip is read; " +
		"pipe it through " + name + " -dc"}
}
