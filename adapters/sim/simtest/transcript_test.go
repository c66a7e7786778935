package simtest

import (
	"encoding/binary"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
)

// A transcript can be read in the encodings that editors and shells write.
func TestTranscriptsAsTheyAreSaved(t *testing.T) {
	const text = "# a comment…\nseed 0x2a\ndelay 3=1 9=4\nrequest-lost 17=1\n"
	wide := func(order binary.AppendByteOrder) (b []byte) {
		for _, unit := range utf16.Encode([]rune(byteOrderMark + strings.ReplaceAll(text, "\n", "\r\n"))) {
			b = order.AppendUint16(b, unit)
		}
		return b
	}
	file := filepath.Join(t.TempDir(), "x.log")
	for name, saved := range map[string][]byte{
		"as written":              []byte(text),
		"byte-order mark":         []byte(byteOrderMark + text),
		"byte-order mark at seed": []byte(byteOrderMark + strings.TrimPrefix(text, "# a comment…\n")),
		"CRLF, no last newline":   []byte(strings.TrimSpace(strings.ReplaceAll(text, "\n", "\r\n"))),
		"CR":                      []byte(strings.ReplaceAll(text, "\n", "\r")),
		"Windows-1252":            []byte(strings.Replace(text, "…", "\x85", 1)),
		"UTF-16 little-endian":    wide(binary.LittleEndian),
		"UTF-16 big-endian":       wide(binary.BigEndian),
	} {
		t.Run(name, func(t *testing.T) {
			require.NoError(t, os.WriteFile(file, saved, 0o600))
			tr, err := ReadTranscript(file)
			require.NoError(t, err)
			require.Equal(t, strings.TrimPrefix(text, "# a comment…\n"), tr.String())
		})
	}
	tr, err := ParseTranscript(byteOrderMark + "seed 1\n")
	require.NoError(t, err)
	require.EqualValues(t, 1, tr.Seed)
}

func TestErrorsOfTranscriptsNameTheLine(t *testing.T) {
	file := filepath.Join(t.TempDir(), "x.log")
	for text, want := range map[string]string{
		"":                                   `:1: a transcript has one line "seed 0x…"`,
		"# only\n# comments\n":               `:2: a transcript has one line "seed 0x…"`,
		"seed 1\n\nseed 2\n":                 `:3: a transcript has one line "seed 0x…"`,
		"#\nseed x\n":                        `:2: seed: strconv.ParseUint: parsing "x": invalid syntax`,
		"seed 1\n# comment\n\nno-site 1=1\n": `:4: sim: malformed log of decisions: unknown site "no-site"`,
		"seed 1\ndelay 1=1\nrequest-lost 1=0": `:3: sim: malformed log of decisions: "1=0" at site request-lost: ` +
			"want INDEX=CHOICE, with ascending indexes and positive choices",
	} {
		require.NoError(t, os.WriteFile(file, []byte(text), 0o600))
		_, err := ReadTranscript(file)
		require.EqualError(t, err, file+want)
		_, err = ParseTranscript(text)
		require.EqualError(t, err, "simtest: transcript: line "+want[1:])

		// These encodings are also accepted when a test replays its own file, or a file from -sim.replay.
		for _, s := range []settings{{seeds: 1}, {replay: file}} {
			out := &fakeReporter{}
			require.Nil(t, newTestSession(t, out, sim.Config{}, s, file, nil).search())
			require.Equal(t, file+want, out.String())
		}
	}
}
