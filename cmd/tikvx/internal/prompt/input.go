package prompt

import (
	"bytes"
	"context"
	"io"
	"regexp"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/nyaosorg/go-readline-ny/keys"
)

const (
	pasteModeOn, pasteModeOff = "\x1b[?2004h", "\x1b[?2004l"
	// In bracketed paste mode, a terminal encloses pasted text in these marks.
	pasteStart, pasteEnd = "\x1b[200~", "\x1b[201~"
	// pasteGap is the silence that ends a paste without marks.
	pasteGap = 50 * time.Millisecond
	// maxRun is the length in bytes after which text is cut into another key.
	maxRun = 256
)

var (
	// escapeSequence matches what a special key sends, or as much of it as is there.
	escapeSequence = regexp.MustCompile(`^\x1b(\[[ -?]*[@-~]?|O?[ -~])?`)
	// unfinishedSequence matches input that ends within an escape sequence.
	unfinishedSequence = regexp.MustCompile(`^\x1b(\[[ -?]*|O)?$`)
)

// key is a control character, an escape sequence, a byte that is not UTF-8, or a run of text.
type key struct {
	text string
	// pasted is set if the key was between paste marks.
	pasted bool
}

// input splits a terminal's input into keys.
type input struct {
	from io.Reader
	// pending is the input that was read ahead. Its first pasted bytes were between paste marks.
	pending []byte
	pasted  int
	// afterCR is set if the last key was CR, so that an LF does not end a second line.
	afterCR bool
	// hasNew is set if input has arrived since the last call of NewBlock.
	hasNew bool
	// reading delivers the result of the read in flight, if there is one. A read outlives a cancelled call.
	reading chan readResult
}

type readResult struct {
	data []byte
	err  error
}

// HasMoreLines reports whether text has arrived behind the last line, as in a pasted block.
func (in *input) HasMoreLines() bool { return len(bytes.TrimSpace(in.pending)) > 0 }

// NewBlock returns first, which is the line just read, and the lines that have arrived behind it, also an unfinished
// one. It returns nil if there are no such lines, or if an earlier call has returned them.
func (in *input) NewBlock(first string) []string {
	if !in.hasNew || !in.HasMoreLines() {
		return nil
	}
	in.hasNew = false
	rest := strings.NewReplacer(pasteStart, "", pasteEnd, "", "\r", "\n").Replace(string(in.pending))
	return strings.Split(first+"\n"+rest, "\n")
}

// Discard drops the input that was read ahead.
func (in *input) Discard() {
	in.pending, in.pasted = nil, 0
	if len(in.reading) > 0 {
		in.reading = nil
	}
}

func (in *input) nextKey(ctx context.Context) (key, error) {
	for {
		if err := in.awaitKey(ctx); err != nil {
			return key{}, err
		}
		available := in.pending
		if in.pasted > 0 {
			available = available[:in.pasted]
		}
		size := keySize(available)
		k := key{text: string(available[:size]), pasted: in.pasted > 0}
		in.pending, in.pasted = in.pending[size:], max(in.pasted-size, 0)
		endsCRLF := in.afterCR && k.text == "\n"
		in.afterCR = k.text == "\r"
		if !endsCRLF {
			return k, nil
		}
	}
}

func isControl(c byte) bool { return c < ' ' || c == 0x7F }

// keySize returns the length of the first key in data. Text comes in runs, because the line is drawn after each key.
func keySize(data []byte) (size int) {
	if sequence := escapeSequence.Find(data); sequence != nil {
		return len(sequence)
	}
	for size < min(len(data), maxRun) && !isControl(data[size]) {
		r, n := utf8.DecodeRune(data[size:])
		if r == utf8.RuneError && n == 1 {
			break
		}
		size += n
	}
	return max(size, 1)
}

// awaitKey waits until in.pending begins with a whole key. It reads a bracketed paste to its end, and removes the
// marks, so that no part of it arrives while a command runs.
func (in *input) awaitKey(ctx context.Context) error {
	for searched := 0; in.pasted == 0; {
		text, isPaste := bytes.CutPrefix(in.pending, []byte(pasteStart))
		if isPaste {
			if i := bytes.Index(text[searched:], []byte(pasteEnd)); i >= 0 {
				in.pasted, searched = searched+i, 0
				in.pending = slices.Delete(text, in.pasted, in.pasted+len(pasteEnd))
				continue
			}
			if bytes.HasSuffix(text, []byte(keys.CtrlC)) { // the user gives up on a paste without an end
				in.Discard()
				return ErrCleared
			}
			searched = max(len(text)-len(pasteEnd), 0)
		} else if utf8.FullRune(in.pending) && !unfinishedSequence.Match(in.pending) {
			return nil
		}
		if err := in.fill(ctx); err != nil {
			return err
		}
	}
	return nil
}

// awaitUnmarkedPaste reads the rest of a new block that has no marks, since a long one arrives in parts.
func (in *input) awaitUnmarkedPaste(ctx context.Context) {
	if !in.hasNew || len(bytes.TrimSpace(in.pending[in.pasted:])) == 0 {
		return
	}
	for {
		gap, cancel := context.WithTimeout(ctx, pasteGap)
		err := in.fill(gap)
		cancel()
		if err != nil {
			return // the next read repeats an error of the terminal
		}
	}
}

// fill appends the terminal's next input to in.pending.
func (in *input) fill(ctx context.Context) error {
	if in.reading == nil {
		in.reading = make(chan readResult, 1)
		go func(done chan<- readResult) {
			data := make([]byte, 4096)
			n, err := in.from.Read(data)
			done <- readResult{data[:n], err}
		}(in.reading)
	}
	select {
	case <-ctx.Done():
		return ctx.Err()
	case r := <-in.reading:
		in.reading = nil
		in.pending = append(in.pending, r.data...)
		in.hasNew = true
		return r.err
	}
}
