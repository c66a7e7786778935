package audit_test

import (
	"encoding/binary"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/app/audit"
	"github.com/tikvx/tikvx/app/record"
)

// anomalous is a script with one anomaly, in line 6.
const anomalous = twoCommits + "read 21 a=1; end"

func textOf(t testing.TB, lines string) string {
	file, err := script(t, lines).Open()
	require.NoError(t, err)
	text, err := io.ReadAll(file)
	require.NoError(t, err)
	return string(text)
}

func checkText(text string, inLog bool) (audit.Report, error) {
	s := source("x", text)
	s.Log = inLog
	return audit.Check([]audit.Source{s}, record.All)
}

func reportOf(t *testing.T, text string, inLog bool) audit.Report {
	t.Helper()
	report, err := checkText(text, inLog)
	require.NoError(t, err)
	return report
}

func unreadableLines(r audit.Report) (lines []int) {
	for _, l := range r.FirstUnreadable {
		lines = append(lines, l.Line)
	}
	return lines
}

func utf16(order binary.AppendByteOrder, text string) string {
	var encoded []byte
	for _, r := range text {
		encoded = order.AppendUint16(encoded, uint16(r))
	}
	return string(encoded)
}

func TestResavedRecordsGiveTheSameReport(t *testing.T) {
	text := textOf(t, anomalous)
	want := reportOf(t, text, false)
	require.Equal(t, 1, want.Anomalies)
	crlf := strings.ReplaceAll(text, "\n", "\r\n")
	head, tail, _ := strings.Cut(text, "\n")
	for name, saved := range map[string]string{
		"CRLF":             crlf,
		"CRLF twice":       strings.ReplaceAll(text, "\n", "\r\r\n"),
		"CR":               strings.ReplaceAll(text, "\n", "\r"),
		"CR, UTF-16":       utf16(binary.LittleEndian, strings.ReplaceAll(text, "\n", "\r")),
		"BOM":              "\ufeff" + crlf,
		"BOM of a part":    head + "\n\ufeff" + tail,
		"UTF-16LE":         utf16(binary.LittleEndian, "\ufeff"+crlf),
		"UTF-16BE":         utf16(binary.BigEndian, "\ufeff"+text),
		"UTF-16, no BOM":   utf16(binary.LittleEndian, text),
		"UTF-16 appended":  head + "\n" + utf16(binary.LittleEndian, tail),
		"blanks":           " " + strings.ReplaceAll(text, "\n", " \t\n  "),
		"tabs":             strings.ReplaceAll(text, " ", "\t"),
		"no-break spaces":  strings.ReplaceAll(text, " ", " \u00a0"),
		"upper case":       strings.ToUpper(text),
		"no final newline": strings.TrimSuffix(text, "\n"),
		"end-of-file mark": crlf + "\x1a",
	} {
		require.Equal(t, want, reportOf(t, saved, false), name)
		require.Equal(t, want, reportOf(t, saved, true), name)
	}
}

// The test inserts, replaces or deletes one byte of the line with the anomaly. The report must either still have the
// anomaly or name the line as unreadable.
func TestDamagedLineIsNeverOK(t *testing.T) {
	lines := strings.SplitAfter(textOf(t, anomalous), "\n")
	good := lines[5]
	for i := range len(good) - 1 {
		damaged := []string{good[:i] + good[i+1:]}
		for _, c := range []string{" ", "\r", "\t", "\x00", "\x00\x00", "z", "\xff"} {
			damaged = append(damaged, good[:i]+c+good[i:], good[:i]+c+good[i+1:])
		}
		for _, line := range damaged {
			text := strings.Join(slices.Concat(lines[:5], []string{line}, lines[6:]), "")
			for _, inLog := range []bool{false, true} {
				r := reportOf(t, text, inLog)
				require.False(t, r.OK(), "%q", line)
				if r.Anomalies == 0 {
					require.Equal(t, []int{6}, unreadableLines(r), "%q", line)
				}
			}
		}
	}
}

func TestUnreadableLinesAreNamed(t *testing.T) {
	text := textOf(t, twoCommits+"end")
	head, tail, _ := strings.Cut(text, "\n")
	for _, c := range []struct {
		text, reason string
		lines        []int
	}{
		{"title\n" + text + "footer", "not a line of a record", []int{1, 8}},
		{head + "\n" + strings.Repeat("long", 1<<18) + "\n" + tail + "?\n", "longer than", []int{2, 8}},
		{head + "\nr 00\nr 00\n" + tail, "incomplete", []int{2, 3}},
		{head[:30] + "\n" + tail, "incomplete", []int{1}},
		{text + "r 00", "incomplete", []int{7}},
		{head + "\n12:00 " + tail, audit.Prefixed, []int{2}},
		{head + tail, "damaged", []int{1}},
		{head + "\n" + strings.Repeat("\x00", 512) + "\n" + tail, "incomplete", []int{2}},
	} {
		r := reportOf(t, c.text, false)
		require.False(t, r.OK())
		require.Equal(t, c.lines, unreadableLines(r))
		require.Equal(t, len(c.lines), r.Unreadable)
		require.Contains(t, r.FirstUnreadable[0].Reason, c.reason)
	}
	r := reportOf(t, text+strings.Repeat("?\n", 500), false)
	require.Equal(t, 500, r.Unreadable)
	require.Len(t, r.FirstUnreadable, 100)
	require.Equal(t, 1, reportOf(t, "title\n"+textOf(t, anomalous), false).Anomalies, "it hides no other line")
}

// A process is killed at any byte of its record, and so is the next process that appends to the file. No line may be
// unreadable, even after the file was converted to UTF-16 with CRLF.
func TestLastLineOfKilledProcessIsTolerated(t *testing.T) {
	first, next := "\n"+textOf(t, twoCommits+"read 21 a=2 b=1; end"), "\n"+textOf(t, "open 60; read 61 a=2; end")
	for n := range len(first) {
		for _, after := range []string{"", "\n", next, next[:9], next[:9] + next, next[:90] + next} {
			text := first[:n] + after
			for _, saved := range []string{text, utf16(binary.LittleEndian, strings.ReplaceAll(text, "\n", "\r\n"))} {
				r := reportOf(t, saved, false)
				require.True(t, r.OK(), "%q: %+v", text, r)
			}
		}
	}
	require.Equal(t, []string{"x"}, reportOf(t, next[:9], false).Open)
}

func TestRecordIsFoundInLog(t *testing.T) {
	var log strings.Builder
	for line := range strings.Lines(textOf(t, anomalous)) {
		log.WriteString("2026-01-02T03:04:05Z host app[7]: served a request, span=4bf92f3577b34da6\n")
		log.WriteString("2026-01-02T03:04:05Z host app[7]: " + line)
	}
	log.WriteString(strings.Repeat("long", 1<<18))
	r := reportOf(t, log.String(), true)
	require.Equal(t, 1, r.Anomalies)
	require.Contains(t, r.Found[0].Text, "x, line 12")
	require.Equal(t, 8, r.OtherLines)
	require.Zero(t, r.Unreadable)

	wrapped := reportOf(t, log.String()+"\napp[7]: 0000000000000001 0000000000000002\n", true)
	require.Equal(t, []int{16}, unreadableLines(wrapped), "the rest of a line that the log has split")
	for text, inLog := range map[string]bool{log.String(): false, "served a request\n": true} {
		_, err := checkText(text, inLog)
		require.EqualError(t, err, "x: no record of a client")
	}
}

var logPrefixes = []string{
	"", "app[7]: ", "2026-12-26T15:30:00Z stdout F ", "I 1766763000123456 ", "E 1766763000123456 ",
	"W 1766763000123456 ", "node-a 1766763000123456789 ", "node-a 0930 app: ", "span=0bf92f3577b34da6 ",
}

func TestPrefixesDoNotChangeTheReport(t *testing.T) {
	text := "\n" + textOf(t, twoCommits+"write 30 a=3; abort 30; read 21 a=1; end")
	want := reportOf(t, text, false)
	require.Equal(t, 1, want.Anomalies)
	for _, prefix := range logPrefixes {
		log := prefix + strings.ReplaceAll(text, "\n", "\n"+prefix) + `served a 404, {"span":"0bf92f3577b34da6"}`
		r := reportOf(t, log, true)
		r.OtherLines = 0
		require.Equal(t, want, r, prefix)
	}
}

func TestDamagedLineOfLogIsNotSkipped(t *testing.T) {
	head, end := textOf(t, twoCommits+"read 21 a=2"), textOf(t, "end")
	good := strings.TrimSpace(textOf(t, "read 21 a=1"))
	damaged := []string{good + " " + strings.TrimSpace(end), good + " done", good[:12] + " served a request"}
	for n := len("r 0"); n < len(good); n++ {
		damaged = append(damaged, good[:n])
	}
	for _, blank := range []string{",", "#011", "%20", `\t`, `\u0009`, "&nbsp;", "_", ":", "=", ""} {
		damaged = append(damaged, strings.ReplaceAll(good, " ", blank))
	}
	inconclusive := func(line string) {
		r := reportOf(t, head+line+"\n"+end, true)
		require.Equal(t, []int{7}, unreadableLines(r), line[max(len(line)-100, 0):])
	}
	for _, line := range damaged {
		for _, prefix := range logPrefixes {
			inconclusive(prefix + line)
		}
	}
	for _, n := range []int{1<<18 - 10, 1 << 18, 1<<19 - 10} { // around multiples of the buffer size
		inconclusive(strings.Repeat("z", n) + " " + good[:18])
	}
	inconclusive(strings.Repeat("z", 1<<18) + " " + good + " " + strings.Repeat("z", 1<<19))
}

func TestLineWithoutPairsIsIncomplete(t *testing.T) {
	for _, line := range []string{"read 30", "write 30", "lock 30 31"} {
		require.Equal(t, []int{6}, unreadableLines(check(t, twoCommits+line+"; end")), line)
		for _, after := range []string{"", "; open 40; end"} {
			require.Zero(t, check(t, twoCommits+line+after).Unreadable, line)
		}
	}
}

// A power loss can replace the end of a file with zero bytes, starting at any offset.
func TestTrailingZerosAreTolerated(t *testing.T) {
	text, next := textOf(t, twoCommits+"read 21 a=2 b=1; end"), "\n"+textOf(t, "open 60; read 61 a=2; end")
	lost := func(kept, zeros int) {
		file := text[:kept] + strings.Repeat("\x00", zeros)
		for _, inLog := range []bool{false, true} {
			r := reportOf(t, file, inLog)
			require.True(t, r.OK(), "%d bytes: %+v", kept, r)
			require.Equal(t, []string{"x"}, r.Open, kept)
			require.Zero(t, reportOf(t, file+next, inLog).Unreadable, kept)
		}
	}
	for n := strings.Index(text, "\n"); n <= len(text); n++ {
		lost(n, 512)
	}
	lost(100, 1<<19)
	for _, zeros := range []int{512, 1 << 19} {
		for _, rest := range []string{text[100:], "\n" + textOf(t, "end")} {
			r := reportOf(t, text[:100]+strings.Repeat("\x00", zeros)+rest, false)
			require.Equal(t, []int{2}, unreadableLines(r), "the record goes on")
		}
		_, err := checkText(strings.Repeat("\x00", zeros), false)
		require.EqualError(t, err, "x: no record of a client")
	}
}

func TestRecordWithoutItsBeginningIsRejected(t *testing.T) {
	_, tail, _ := strings.Cut(textOf(t, anomalous), "\n")
	_, err := checkText("\n"+tail, false)
	require.EqualError(t, err, "x: no record of a client begins before line 2")
}

func TestLinesMayEndWithCR(t *testing.T) {
	text, appended := strings.Repeat("\n"+textOf(t, anomalous), 1000), "\n"+textOf(t, "open 60; read 61 a=1; end")
	require.Greater(t, len(text), 1<<18)
	saved := strings.ReplaceAll(strings.TrimSuffix(text, "\n"), "\n", "\r")
	require.Equal(t, reportOf(t, text+appended, false), reportOf(t, saved+"\r\n"+appended, false))
}

// Both passes check the same lines, even if clients keep appending. A file that shrinks is an error.
func TestBothPassesReadTheSameLines(t *testing.T) {
	text := textOf(t, twoCommits+"end")
	changing := func(later string) (audit.Report, error) {
		versions := []string{text, later}
		return audit.Check([]audit.Source{{Name: "x", Open: func() (io.ReadCloser, error) {
			file := io.NopCloser(strings.NewReader(versions[0]))
			versions = versions[1:]
			return file, nil
		}}}, record.All)
	}
	r, err := changing(text + textOf(t, "open 30; write 40 a=; commit 40 41; read 50 a=; end"))
	require.NoError(t, err)
	require.True(t, r.OK(), r.Found)
	_, err = changing("")
	require.EqualError(t, err, "x was truncated or replaced during the audit")
}

// Every input is either audited or rejected with a FormatError, with the same result for CRLF. A damaged line that is
// appended to any input is detected.
func FuzzCheck(f *testing.F) {
	text := textOf(f, "open 1; write 2 a=1; unknown 2 3; read 4 a=")
	f.Add(text, false)
	f.Add(text[:90]+"\n"+text[:70], false)
	f.Add(utf16(binary.LittleEndian, "\ufeff"+text[:70]), false)
	f.Add("app: "+text[:70], true)
	f.Fuzz(func(t *testing.T, text string, inLog bool) {
		r, err := checkText(text, inLog)
		crlf, crlfErr := checkText(strings.ReplaceAll(text, "\n", "\r\n"), inLog)
		require.Equal(t, err, crlfErr)
		require.Equal(t, r.Unreadable, crlf.Unreadable)
		require.Equal(t, r.Calls, crlf.Calls)
		if err != nil {
			require.ErrorAs(t, err, new(*audit.FormatError))
			return
		}
		damaged, err := checkText(text+"\nr 0000000000000001 00000000?\n", inLog)
		require.True(t, err != nil || damaged.Unreadable > r.Unreadable)
	})
}
