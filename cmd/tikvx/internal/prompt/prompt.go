// Package prompt reads the shell's lines from a terminal. The library go-readline-ny edits and draws each line. This
// package gives it the keys, so that a read can be cancelled, and a pasted block is known before its first line runs.
//
// Pasted lines may be indented with tabs. The shell rejects a line with a pasted tab anywhere else.
package prompt

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	readline "github.com/nyaosorg/go-readline-ny"
	"github.com/nyaosorg/go-readline-ny/moji"
	"github.com/nyaosorg/go-readline-ny/simplehistory"
	"golang.org/x/term"

	"github.com/tikvx/tikvx/cmd/tikvx/internal/syntax"
)

var (
	// ErrCleared is the result of Ctrl-C at the prompt.
	ErrCleared = errors.New("the line was cleared")
	// ErrRejected means that a line is not what the user has sent.
	ErrRejected = errors.New("not run")
)

// Reader reads lines from a terminal, with history and completion.
type Reader struct {
	input
	fd  int
	out io.Writer
	// completions returns the words that can replace partial after the text before.
	completions func(before, partial string) []string
	// history is never stored, because values can be secrets. It omits rejected lines, which would run when recalled.
	history simplehistory.Container
}

// NewReader returns a reader of the terminal in, which draws on out.
func NewReader(in *os.File, out io.Writer, completions func(before, partial string) []string) *Reader {
	// The library chooses these settings by the terminal's name. Where it joins characters, it turns U+200C into U+200D,
	// which is another key.
	moji.ZeroWidthJoinSequenceOk = false
	moji.VariationSequenceOk = false
	moji.ModifierSequenceOk = false
	moji.AmbiguousIsWide = false
	moji.SurrogatePairOk = true
	return &Reader{from: in, fd: int(in.Fd()), out: out, completions: completions}
}

// ReadLine shows a prompt in ASCII, and returns the next line. The terminal is in raw mode only during the call. The
// error is io.EOF after Ctrl-D and [ErrCleared] after Ctrl-C. With [ErrRejected], it returns what is left of the line.
func (r *Reader) ReadLine(ctx context.Context, prompt string) (string, error) {
	saved, err := term.MakeRaw(r.fd)
	if err != nil {
		return "", err
	}
	defer func() { _ = term.Restore(r.fd, saved) }() // fails only if the terminal is gone
	restore := enableEscapes(r.out)
	defer restore()
	fmt.Fprint(r.out, pasteModeOn)
	defer fmt.Fprint(r.out, pasteModeOff)

	line, err := r.edit(ctx, prompt, r.width())
	r.awaitUnmarkedPaste(ctx)
	return line, err
}

// width returns the terminal's number of columns. Windows reports it only for the output.
func (r *Reader) width() int {
	fd := r.fd
	if out, ok := r.out.(*os.File); ok {
		fd = int(out.Fd())
	}
	if width, _, err := term.GetSize(fd); err == nil && width > 0 {
		return width
	}
	return 80
}

// edit reads a line on a terminal in raw mode.
func (r *Reader) edit(ctx context.Context, prompt string, width int) (string, error) {
	const leastRoom = 16 // the library needs room for its margin and for the widest character
	k := &keyboard{next: func() (key, error) { return r.nextKey(ctx) }, width: max(width, len(prompt)+leastRoom)}
	editor := readline.Editor{
		Tty: k, Writer: r.out, History: &r.history,
		PromptWriter:   func(w io.Writer) (int, error) { return io.WriteString(w, prompt) },
		LineFeedWriter: func(readline.Result, io.Writer) (int, error) { return 0, nil },
		AfterCommand:   func(b *readline.Buffer) { k.line = b.String() },
	}
	editor.BindKey("\t", readline.AnonymousCommand(func(_ context.Context, b *readline.Buffer) readline.Result {
		r.complete(b, k)
		return readline.CONTINUE
	}))
	line, err := editor.ReadLine(ctx)
	if err != nil {
		fmt.Fprint(r.out, "\r\n")
		return "", err
	}
	// The library scrolls a long line sideways. Draw all of it, so that the screen keeps the line that runs.
	fmt.Fprintf(r.out, "\x1b[%dG\x1b[K%s\r\n", len(prompt)+1, syntax.AppendEscaped(nil, []byte(line), `\`))
	if k.rejection == nil && strings.TrimSpace(line) != "" {
		r.history.Add(line)
	}
	return line, k.rejection
}

// complete extends the word before the cursor as far as all its completions agree, or lists them. A tab that completes
// nothing and has more input behind it was pasted, on a terminal that does not mark pastes.
func (r *Reader) complete(b *readline.Buffer, k *keyboard) {
	text := b.SubString(0, b.Cursor)
	start := strings.LastIndexByte(text, ' ') + 1
	names := r.completions(text[:start], text[start:])
	var common string
	for i, name := range names {
		if i == 0 {
			common = name + " "
		}
		for !strings.HasPrefix(name+" ", common) {
			common = common[:len(common)-1]
		}
	}
	switch typed := len(text) - start; {
	case len(common) > typed:
		b.InsertAndRepaint(common[typed:])
	case len(r.pending) > 0:
		k.dropPasted("\t")
	case len(names) > 0:
		fmt.Fprintf(b.Out, "\r\n%s\r\n", strings.Join(names, "  "))
		b.RepaintAll()
	}
}
