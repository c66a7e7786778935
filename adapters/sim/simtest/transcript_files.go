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
	"sync"
	"syscall"
	"testing"
)

// transcriptFiles locates the transcripts of a test, which keeps one for each failure message. The first is in
// <test>.log, and each further one in <test>~<hash of the message>.log. Each subtest's parent is a directory. The zero
// value has no transcripts.
type transcriptFiles struct{ dir, test string }

func transcriptsOf(t *testing.T) transcriptFiles {
	return transcriptFiles{dir: filepath.Join("testdata", "sim"), test: t.Name()}
}

// transcriptSuffix matches what follows the test's name in the name of a transcript's file.
var transcriptSuffix = regexp.MustCompile(`(~[0-9a-f]{8})?\.log$`)

// first returns the path of the first transcript, which need not exist. Every system can store it.
func (f transcriptFiles) first() string {
	path := f.dir
	for name := range strings.SplitSeq(f.test, "/") {
		path = filepath.Join(path, portableName(path, name))
	}
	return path + ".log"
}

// all returns the paths of the stored transcripts, including those that earlier releases have saved under the test's
// unchanged name.
func (f transcriptFiles) all() ([]string, error) {
	if f.test == "" {
		return nil, nil
	}
	first := f.first()
	paths, err := storedTranscripts(first)
	if err != nil {
		return nil, err
	}
	unchanged := filepath.Clean(filepath.FromSlash(f.test) + ".log")
	if filepath.Join(f.dir, unchanged) == first || !hasDirectory(f.dir, filepath.Dir(unchanged)) {
		return paths, nil
	}
	earlier, err := storedTranscripts(filepath.Join(f.dir, unchanged))
	return append(paths, earlier...), err
}

// storedTranscripts returns the paths of a test's transcripts, given the path of its first, which need not exist.
func storedTranscripts(first string) (paths []string, _ error) {
	dir, test := filepath.Dir(first), strings.TrimSuffix(filepath.Base(first), ".log")
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, syscall.ENAMETOOLONG) {
		return nil, err
	}
	for _, entry := range entries { // they are sorted, so the first transcript comes first
		suffix, found := strings.CutPrefix(entry.Name(), test)
		if found && !entry.IsDir() && suffix != "" && transcriptSuffix.FindString(suffix) == suffix {
			paths = append(paths, filepath.Join(dir, entry.Name()))
		}
	}
	return paths, nil
}

// storing is held while a file is chosen and written, so that parallel tests see each other's names.
var storing sync.Mutex

// store writes the transcript of a failure, and returns the path that it has chosen. It replaces only a transcript with
// the same message.
func (f transcriptFiles) store(tr *Transcript) (string, error) {
	if f.test == "" {
		return "", fs.ErrInvalid
	}
	storing.Lock()
	defer storing.Unlock()
	first := f.first()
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
