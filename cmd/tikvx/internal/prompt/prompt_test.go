package prompt

import (
	"context"
	"io"
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"unicode"

	"github.com/nyaosorg/go-readline-ny/keys"
	"github.com/nyaosorg/go-readline-ny/moji"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

func readerOf(from io.Reader, out io.Writer) *Reader {
	r := NewReader(os.Stdin, out, func(string, string) []string { return nil })
	r.from = from
	return r
}

var outputToken = regexp.MustCompile(`\x1b\[([?\d;]*)([A-Za-z])|.`)

// draw returns what a terminal shows for one line of output.
func draw(output string) string {
	cells, x := make([]string, 1000), 0
	for _, m := range outputToken.FindAllStringSubmatch(output, -1) {
		n, _ := strconv.Atoi(m[1])
		switch r := []rune(m[0])[0]; {
		case m[2] == "G":
			x = n - 1
		case m[2] == "K":
			clear(cells[x:])
		case unicode.Is(unicode.Han, r):
			cells[x], cells[x+1] = m[0], ""
			x += 2
		case r >= ' ':
			cells[x] = m[0]
			x++
		}
	}
	return strings.Join(cells, "")
}

// Before Enter, a wide terminal shows the line that Enter returns. After Enter, a narrow one does too.
func TestScreenShowsTheLineThatRuns(t *testing.T) {
	pressed := rapid.SliceOfN(rapid.SampledFrom([]string{
		"a", " ", "é", "用", "户甲乙丙 丁", keys.Backspace, keys.Delete, keys.Left, keys.Right, keys.Home, keys.End, keys.Up,
		keys.Down, keys.CtrlK, keys.CtrlT, keys.CtrlU, keys.CtrlW, keys.CtrlY, keys.AltB, keys.AltD, keys.AltF, keys.F5,
	}), 10, 30)
	rapid.Check(t, func(t *rapid.T) {
		edit := func(sent string, width int) (line, shown string) {
			var out strings.Builder
			r := readerOf(strings.NewReader(sent), &out)
			r.history.Add("put 用户甲 用户乙用户丙")
			line, _ = r.edit(context.Background(), "> ", width)
			return line, draw(out.String())
		}
		sent := strings.Join(pressed.Draw(t, "keys"), "")
		line, after := edit(sent+"\r", rapid.IntRange(1, 30).Draw(t, "width"))
		_, before := edit(sent, 1000)
		require.Equal(t, "> "+line, before)
		require.Equal(t, "> "+line, after)
	})
}

func TestKeysMayArriveInParts(t *testing.T) {
	moji.ZeroWidthJoinSequenceOk = true // as on Windows Terminal
	const unusual = "a\u200cb e\u0301 👍🏽 \ufffd\u200d"
	for sent, want := range map[string]string{
		"del 用户甲乙\x7f\x7f":                "del 用户",
		"b\x1b[1~a\x1b[4~d\x1bODc":        "abcd",
		"a\x1b[15~\x1bOP\x00\x1a\x1b":     "a",
		pasteStart + "\t\tget" + pasteEnd: "get",
		unusual:                           unusual,
	} {
		sent += "\r"
		for _, from := range []io.Reader{strings.NewReader(sent), iotest.OneByteReader(strings.NewReader(sent))} {
			line, err := readerOf(from, io.Discard).edit(t.Context(), "> ", 80)
			require.NoError(t, err)
			require.Equal(t, want, line)
		}
	}
}

func TestLongBlockIsKnownAtItsFirstLine(t *testing.T) {
	block := strings.Repeat("put key value\r", 1000) + "rollback"
	for _, sent := range []string{block, pasteStart + block + pasteEnd} {
		synctest.Test(t, func(t *testing.T) {
			silence, end := io.Pipe()
			defer end.Close()
			r := readerOf(io.MultiReader(strings.NewReader(sent), silence), io.Discard)
			for _, want := range [][]string{strings.Split(block, "\r"), nil} {
				line, err := r.edit(t.Context(), "> ", 80)
				require.NoError(t, err)
				r.awaitUnmarkedPaste(t.Context())
				require.Equal(t, want, r.NewBlock(line))
			}
		})
	}
}
