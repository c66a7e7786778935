package simtest

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
)

// A test keeps one transcript for each failure message. The first is in <test>.log, and each further one in
// <test>~<hash of the message>.log.

// hashSuffix matches what follows the test's name in the file of a further transcript.
var hashSuffix = regexp.MustCompile(`^~[0-9a-f]{8}\.log$`)

// storedTranscripts returns the paths of a test's transcripts, given the path of its first, which need not exist.
func storedTranscripts(first string) (paths []string, _ error) {
	if first == "" {
		return nil, nil
	}
	if _, err := os.Stat(first); !errors.Is(err, fs.ErrNotExist) {
		paths = append(paths, first)
	}
	dir, test := filepath.Dir(first), strings.TrimSuffix(filepath.Base(first), ".log")
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	for _, entry := range entries {
		if suffix, found := strings.CutPrefix(entry.Name(), test); found && hashSuffix.MatchString(suffix) {
			paths = append(paths, filepath.Join(dir, entry.Name()))
		}
	}
	return paths, nil
}

// store writes the transcript of a failure, given the path of its test's first transcript, and returns the path that it
// has chosen. It replaces only a transcript with the same message.
func (tr *Transcript) store(first string) (string, error) {
	stored, err := storedTranscripts(first)
	if err != nil {
		return "", err
	}
	message := failureMessage(tr.String())
	for _, path := range stored {
		if text, err := readText(path); err == nil && failureMessage(text) == message {
			return path, tr.Write(path)
		}
	}
	path := first
	if len(stored) > 0 && stored[0] == first {
		hash := sha256.Sum256([]byte(message))
		path = fmt.Sprintf("%s~%x.log", strings.TrimSuffix(first, ".log"), hash[:4])
	}
	return path, tr.Write(path)
}

// number matches a count, an address or a duration, with its sign and its units.
const number = `-?(0x[0-9a-f]+|([0-9]+(\.[0-9]+)?(h|m|s|ms|µs|ns))+\b|[0-9]+(\.[0-9]+)?)`

// numbers matches the numbers and lists of numbers in which the failures of one bug differ.
var numbers = regexp.MustCompile(number + `(,? ` + number + `)*`)

// failureMessage returns the message with which the text of a transcript begins, without its numbers.
func failureMessage(text string) string {
	var words []string
	for line := range strings.Lines(plainLines(text)) {
		comment, found := strings.CutPrefix(line, "# ")
		if !found {
			break
		}
		words = append(words, strings.Fields(numbers.ReplaceAllString(comment, ""))...)
	}
	return strings.Join(words, " ")
}
