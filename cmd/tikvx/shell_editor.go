package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"unicode/utf8"

	"golang.org/x/term"
)

const (
	// maxTypedLine is the length in bytes of the longest line that certainly arrives whole. x/term cuts a line at 4,096
	// characters, and Linux cuts one at 4,095 bytes if it arrives while a command runs.
	maxTypedLine = 4094

	ctrlC = 0x03
	// In bracketed paste mode, a terminal encloses pasted text in these marks.
	pasteStart, pasteEnd = "\x1b[200~", "\x1b[201~"
)

// errLineCleared is the result of Ctrl-C at the prompt.
var errLineCleared = errors.New("the line was cleared")

// lineEditor reads lines from a terminal, with history and completion. It stands between the terminal and x/term, which
// silently drops some input, and cannot tell Ctrl-C from the end of the input.
type lineEditor struct {
	in  *os.File
	out io.Writer
	// completions returns the words that can replace partial after the text before.
	completions func(before, partial string) []string
	// history has the accepted lines, the newest last. It is never stored, because values can be secrets.
	history []string

	// pending is the input that x/term has not got yet. Its first pasted bytes were between paste marks.
	pending []byte
	pasted  int
	// afterCR is set if the last character was CR, so that an LF does not end a second line.
	afterCR bool
	// reading delivers the result of the read in flight, if there is one. A read outlives a cancelled readLine.
	reading chan terminalRead

	// These fields belong to the current line. rejection says why it is not what the user has sent, or is nil.
	rejection error
	tooLong   bool
}

type terminalRead struct {
	data []byte
	err  error
}

// readLine shows a prompt, and returns the next line. The terminal is in raw mode only during the call. The error is
// io.EOF after Ctrl-D, [errLineCleared] after Ctrl-C, and a [usageError] for a line that has lost characters.
func (e *lineEditor) readLine(ctx context.Context, prompt string) (string, error) {
	fd := int(e.in.Fd())
	saved, err := term.MakeRaw(fd)
	if err != nil {
		return "", err
	}
	defer func() { _ = term.Restore(fd, saved) }() // fails only if the terminal is gone

	// A Terminal cannot abandon a line, so each line has a new one.
	screen := term.NewTerminal(struct {
		io.Reader
		io.Writer
	}{readerFunc(func(p []byte) (int, error) { return e.readKey(ctx, p) }), e.out}, prompt)
	if width, height, err := term.GetSize(fd); err == nil && width > 0 {
		_ = screen.SetSize(width, height) // an empty line is not redrawn
	}
	screen.History = (*lineHistory)(e)
	screen.AutoCompleteCallback = func(line string, pos int, key rune) (string, int, bool) {
		if key == '\t' {
			return e.complete(screen, line, pos)
		}
		if len(line)+utf8.RuneLen(key) > maxTypedLine {
			e.tooLong = true
			e.reject(fmt.Sprintf("more than %d bytes; a script has no such limit", maxTypedLine))
		}
		return "", 0, false
	}
	e.rejection, e.tooLong = nil, false
	screen.SetBracketedPasteMode(true)
	line, err := screen.ReadLine()
	screen.SetBracketedPasteMode(false)
	if err != nil {
		_, _ = io.WriteString(e.out, "\r\n")
		return "", err
	}
	return line, e.rejection
}

func (e *lineEditor) reject(what string) { e.rejection = usageError("not run: the line has " + what) }

// hasMoreLines reports whether text has arrived behind the last line, as in a pasted block.
func (e *lineEditor) hasMoreLines() bool { return len(bytes.TrimSpace(e.pending)) > 0 }

// discard drops the input that was read ahead.
func (e *lineEditor) discard() { e.pending, e.pasted = nil, 0 }

type readerFunc func([]byte) (int, error)

// Read implements [io.Reader].
func (f readerFunc) Read(p []byte) (int, error) { return f(p) }

// readKey gives x/term one character, so that all input after the current line stays in e.pending.
func (e *lineEditor) readKey(ctx context.Context, p []byte) (int, error) {
	for {
		if err := e.awaitCharacter(ctx); err != nil {
			return 0, err
		}
		r, size := utf8.DecodeRune(e.pending)
		character, pasted, afterCR := e.pending[:size], e.pasted > 0, e.afterCR
		e.pending, e.pasted, e.afterCR = e.pending[size:], max(e.pasted-size, 0), r == '\r'
		switch isControl := r < ' ' || r == 0x7F; {
		case r == '\n' && afterCR:
		case r == '\r', r == '\n':
			return copy(p, character), nil
		case r == utf8.RuneError:
			e.reject(`bytes that are not UTF-8; write them as \xff`)
		case pasted && isControl:
			e.reject(pastedControl)
		case r == ctrlC:
			return 0, errLineCleared
		case !e.tooLong:
			return copy(p, character), nil
		}
	}
}

const pastedControl = `a pasted tab or control character; write it as \t or \x1b`

// awaitCharacter waits until e.pending begins with a whole character. It reads a bracketed paste to its end, and
// removes the marks, so that no part of it arrives while a command runs.
func (e *lineEditor) awaitCharacter(ctx context.Context) error {
	for searched := 0; e.pasted == 0; {
		text, isPaste := bytes.CutPrefix(e.pending, []byte(pasteStart))
		if isPaste {
			if i := bytes.Index(text[searched:], []byte(pasteEnd)); i >= 0 {
				e.pasted, searched = searched+i, 0
				e.pending = slices.Delete(text, e.pasted, e.pasted+len(pasteEnd))
				continue
			}
			if bytes.HasSuffix(text, []byte{ctrlC}) { // the user gives up on a paste without an end
				e.discard()
				return errLineCleared
			}
			searched = max(len(text)-len(pasteEnd), 0)
		} else if utf8.FullRune(e.pending) && !bytes.HasPrefix([]byte(pasteStart), e.pending) {
			return nil
		}
		if err := e.fill(ctx); err != nil {
			return err
		}
	}
	return nil
}

// fill appends the terminal's next input to e.pending.
func (e *lineEditor) fill(ctx context.Context) error {
	if e.reading == nil {
		e.reading = make(chan terminalRead, 1)
		go func(done chan<- terminalRead) {
			data := make([]byte, 4096)
			n, err := e.in.Read(data)
			done <- terminalRead{data[:n], err}
		}(e.reading)
	}
	select {
	case <-ctx.Done():
		return ctx.Err()
	case r := <-e.reading:
		e.reading = nil
		e.pending = append(e.pending, r.data...)
		return r.err
	}
}

// complete extends the word before the cursor as far as all its completions agree, or lists them. A tab that completes
// nothing and has more input behind it was pasted, on a terminal that does not mark pastes.
func (e *lineEditor) complete(screen io.Writer, line string, pos int) (newLine string, newPos int, ok bool) {
	start := strings.LastIndexByte(line[:pos], ' ') + 1
	names := e.completions(line[:start], line[start:pos])
	var common string
	for i, name := range names {
		if i == 0 {
			common = name + " "
		}
		for !strings.HasPrefix(name+" ", common) {
			common = common[:len(common)-1]
		}
	}
	switch {
	case len(common) > pos-start:
		return line[:start] + common + line[pos:], start + len(common), true
	case len(e.pending) > 0:
		e.reject(pastedControl)
	case len(names) > 0:
		fmt.Fprintln(screen, strings.Join(names, "  "))
	}
	return "", 0, false
}

// lineHistory is the editor as a [term.History]. It omits rejected lines, which would otherwise run when recalled.
type lineHistory lineEditor

// Add implements [term.History].
func (h *lineHistory) Add(line string) {
	if h.rejection == nil && strings.TrimSpace(line) != "" {
		h.history = append(h.history, line)
	}
}

// Len implements [term.History].
func (h *lineHistory) Len() int { return len(h.history) }

// At implements [term.History]. The index 0 is the newest line.
func (h *lineHistory) At(i int) string { return h.history[len(h.history)-1-i] }
