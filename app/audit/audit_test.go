package audit_test

import (
	"fmt"
	"io"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/app/audit"
	"github.com/tikvx/tikvx/app/record"
	"github.com/tikvx/tikvx/ports"
)

// timeUnit is the unit of the timestamps in scripts. It is 1,000 s, so that the audit's margin around gaps is
// negligible.
const timeUnit = 1000_000 << ports.LogicalBits

// script builds a record from commands such as "open 1", "read 5 a=x b=", "write 5 a=x", "lock 5 7 a=x", "commit 5 8",
// "abort 5", "unknown 5 9", "lost 9" and "end". a=? is a key that was locked but not read, and a=! is a key that exists
// but whose value was not read.
func script(t testing.TB, lines string) audit.Source {
	var text []byte
	for line := range strings.SplitSeq(lines, ";") {
		words := strings.Fields(line)
		l := record.Line{Kind: map[string]record.Kind{
			"open": record.Opened, "read": record.Read, "write": record.Written, "lock": record.Locked,
			"commit": record.Committed, "abort": record.Aborted, "unknown": record.Unknown, "lost": record.Lost,
			"end": record.Ended, "change": record.Changed,
		}[words[0]]}
		n := 0
		for _, w := range words[1:] {
			if key, value, ok := strings.Cut(w, "="); ok {
				v := record.ValueOf([]byte(value))
				switch value {
				case "":
					v = record.Absent
				case "?":
					v = record.Unseen
				case "!":
					v = record.Present
				}
				l.Pairs = append(l.Pairs, record.Pair{Key: record.Hash([]byte(key)), Value: v})
				continue
			}
			ts, err := strconv.ParseUint(w, 10, 32)
			require.NoError(t, err)
			l.Numbers[n] = ts * timeUnit
			n++
		}
		if l.Kind == record.Opened {
			l.Numbers = [4]uint64{record.Version, 1, uint64(record.All), l.Numbers[0]}
		}
		text = l.Append(text)
	}
	return source("record", string(text))
}

func source(name, text string) audit.Source {
	return audit.Source{Name: name, Open: func() (io.ReadCloser, error) {
		return io.NopCloser(strings.NewReader(text)), nil
	}}
}

func check(t *testing.T, records ...string) audit.Report {
	var sources []audit.Source
	for _, r := range records {
		sources = append(sources, script(t, r))
	}
	report, err := audit.Check(sources, record.All)
	require.NoError(t, err)
	return report
}

const twoCommits = "open 1; write 10 a=1 b=1; commit 10 11; write 20 a=2; commit 20 21; "

func TestValidRecordsPass(t *testing.T) {
	for name, r := range map[string]string{
		"reads at both sides of commits": twoCommits +
			"read 5 a= b=; read 11 a=1 b=1; read 20 a=1; read 21 a=2; read 30 a=2 b=1; end",
		"only whether a key is there": twoCommits + "read 5 a=; read 11 a=! b=!; end",
		"a deleted key":               twoCommits + "write 30 a=; commit 30 31; read 31 a= b=1; end",
		"aborted, not read":           twoCommits + "write 30 a=3; abort 30; read 40 a=2; end",
		"unknown, committed": twoCommits +
			"write 30 a=3 b=3; unknown 30 33; read 31 a=2; read 32 a=3; read 40 a=3 b=3; end",
		"unknown, not committed": twoCommits + "write 30 a=3 b=3; unknown 30 33; read 31 a=2; read 32 a=2 b=1; end",
		"unknown, found out":     twoCommits + "write 30 a=3; unknown 30 33; commit 30 31; read 31 a=3; end",
		"locked at a later time": twoCommits + "lock 12 25 a=2; write 12 a=3; commit 12 30; read 30 a=3; end",
		"a lock that an abort makes void": twoCommits +
			"lock 12 25 a=1; write 12 a=?; abort 12; read 30 a=2; end",
		"a lock that was released": twoCommits + "lock 12 15 a=1; write 12 b=2; commit 12 30; read 30 b=2; end",
		"unknown, and no change": "open 1; read 5 a=; write 10 a=; unknown 10 11; write 10 b=1; read 11 a=; " +
			"read 30 b=; end",
		"guarded":                      twoCommits + "write 22 a=3 b=?; commit 22 23; end",
		"what no record begins with":   "open 1; read 2 a=0; write 10 a=1; commit 10 11; read 5 a=0; read 11 a=1; end",
		"the same value written again": twoCommits + "write 30 a=1; commit 30 31; read 31 a=1; read 25 a=2; end",
	} {
		report := check(t, r)
		require.Empty(t, report.Found, name)
		require.Zero(t, report.Anomalies+report.Foreign+report.Undecided, name)
		require.NotZero(t, report.Calls)
	}
}

func TestAnomaliesAreClassified(t *testing.T) {
	for _, c := range []struct {
		kind audit.Kind
		r    string
	}{
		{audit.LostCommit, twoCommits + "read 30 b="},
		{audit.LostCommit, twoCommits + "read 11 a="},
		{audit.OldVersion, twoCommits + "read 21 a=1"},
		{audit.OldVersion, "open 1; read 30 a=0; read 5 a=0; write 10 a=1; commit 10 11"},
		{audit.OldVersion, twoCommits + "write 30 a=; commit 30 31; read 40 a=!"},
		{audit.LaterVersion, twoCommits + "read 15 a=2"},
		{audit.LaterVersion, twoCommits + "read 9 a=1; read 8 a="},
		{audit.AbortedRead, twoCommits + "write 30 a=3; abort 30; read 40 a=3"},
		{audit.AbortedRead, "open 1; read 2 a=; write 10 a=1; abort 10; read 20 a=1"},
		{audit.AbortedRead, "open 1; write 10 a=1; abort 10; read 20 a=1; read 30 a="},
		{audit.LostUpdate, twoCommits + "write 15 a=3; commit 15 30"},
		{audit.LostUpdate, twoCommits + "write 15 a=? b=2; commit 15 30"},
		{audit.LostUpdate, twoCommits + "lock 12 15 a=1; write 12 a=3; commit 12 30"},
		{audit.OldVersion, twoCommits + "lock 12 25 a=1; write 12 a=?; commit 12 30"},
		{audit.Flickering, twoCommits + "write 30 a=3; unknown 30 33; read 40 a=3; read 50 a=2"},
		{audit.Flickering, twoCommits + "write 30 a=3 b=3; unknown 30 33; read 40 a=3; read 50 b=1"},
		{audit.Flickering, twoCommits + "write 30 a=3 b=3; unknown 30 39; write 35 b=4; commit 35 36; read 34 a=3; " +
			"read 37 b=3"},
		{audit.TwoOutcomes, twoCommits + "commit 10 12"},
		{audit.TwoOutcomes, twoCommits + "abort 10"},
	} {
		report := check(t, c.r+"; end")
		require.Equal(t, 1, report.Anomalies, "%s: %v", c.r, report)
		require.Equal(t, c.kind, report.Found[0].Kind, "%s: %v", c.r, report.Found)
		require.NotEmpty(t, report.Found[0].Text)
	}
}

// A read in one record is checked against the writes in another record.
func TestRecordsAreJoined(t *testing.T) {
	report := check(t, "open 1; read 21 a=1; end", twoCommits+"end")
	require.Equal(t, 1, report.Anomalies)
	require.Contains(t, report.Found[0].Text, "returned what was committed at")
}

// A value that is in no record was written by an unrecorded client, so the key is skipped.
func TestForeignKeysAreSkipped(t *testing.T) {
	for _, r := range []string{
		twoCommits + "read 30 a=9; read 31 a=1",
		twoCommits + "read 31 a=1; read 30 a=9",
		"open 1; read 5 a=; read 6 a=9",
	} {
		report := check(t, r+"; end")
		require.Zero(t, report.Anomalies, "%s: %v", r, report.Found)
		require.Equal(t, 1, report.Foreign)
	}
}

// A read that the missing part of a record may explain is not an anomaly. After a later recorded commit, the key is
// checked again.
func TestGapLeavesReadsUndecided(t *testing.T) {
	for _, r := range []string{twoCommits, twoCommits + "lost 25; ", twoCommits + "read 25 a=2; "} {
		report := check(t, strings.TrimSuffix(r, "; "), "open 1; read 30 a=1; end")
		require.Zero(t, report.Anomalies, r)
		require.Equal(t, 1, report.Undecided)
		require.Equal(t, []string{"record"}, report.Open)

		report = check(t, r+"open 40; end", "open 1; read 50 a=1; end")
		require.Zero(t, report.Anomalies, r)
		require.Equal(t, 1, report.Undecided)
		require.Empty(t, report.Open)

		report = check(t, r+"open 40; write 45 a=5; commit 45 46; end", "open 1; read 50 a=2; end")
		require.Equal(t, 1, report.Anomalies, r)
	}
	report := check(t, strings.TrimSuffix(twoCommits, "; "), "open 1; read 21 a=1; read 11 a=; end")
	require.Equal(t, 1, report.Anomalies, "a read before the end of the record")
}

// A record may be truncated at any byte, so every prefix of a valid record must pass the audit.
func TestTruncatedRecordsPass(t *testing.T) {
	var text strings.Builder
	file, err := script(t, twoCommits+"read 21 a=2 b=1; write 30 a=3 b=3; unknown 30 33; read 40 a=3 b=3; end").Open()
	require.NoError(t, err)
	_, err = io.Copy(&text, file)
	require.NoError(t, err)
	first := strings.Index(text.String(), "\n") + 1
	next := record.Line{Kind: record.Opened, Numbers: [4]uint64{record.Version, 1, uint64(record.All), 60 * timeUnit}}
	other := script(t, "open 1; read 11 a=1 b=1; read 21 a=2 b=1; read 30 a=2 b=1; read 40 a=3 b=3; end")
	for n := first; n < text.Len(); n++ {
		for _, after := range []string{"", "\n" + string(next.Append(nil))} {
			report, err := audit.Check([]audit.Source{source("cut", text.String()[:n]+after), other}, record.All)
			require.NoError(t, err)
			require.True(t, report.OK(), "%d bytes: %+v", n, report)
		}
	}
}

func TestWrongFilesAreRejected(t *testing.T) {
	newer := record.Line{Kind: record.Opened, Numbers: [4]uint64{record.Version + 1}}
	cluster := record.Line{Kind: record.Opened, Numbers: [4]uint64{record.Version, 2}}
	for text, want := range map[string]string{
		"{}":                               "x: no record of a client",
		strings.Repeat("long", 1<<20):      "x: no record of a client",
		"\n" + string(newer.Append(nil)):   "x: a record of format 2, which this version does not know; upgrade tikvx",
		"\n" + string(cluster.Append(nil)): "x: the record of another cluster; audit each cluster by itself",
	} {
		_, err := audit.Check([]audit.Source{script(t, twoCommits+"end"), source("x", text)}, record.All)
		require.EqualError(t, err, want)
		require.ErrorAs(t, err, new(*audit.FormatError))
	}
	report, err := audit.Check([]audit.Source{source("empty", "")}, record.All)
	require.NoError(t, err)
	require.Zero(t, report.Calls)
}

// Only the first anomalies of a key are explained, and all are counted.
func TestAllAnomaliesAreCounted(t *testing.T) {
	r := twoCommits
	for i := range 10 {
		r += fmt.Sprintf("read %d a=1;", 30+i)
	}
	report := check(t, r+"end")
	require.Equal(t, 10, report.Anomalies)
	require.Len(t, report.Found, 3)
}

// A client that samples fewer keys counts as unrecorded for the other keys, so the audit uses the smallest share.
func TestSmallestShareIsChecked(t *testing.T) {
	few := record.Line{Kind: record.Opened, Numbers: [4]uint64{record.Version, 1, 0, timeUnit}}
	end := record.Line{Kind: record.Ended}
	wrong := script(t, twoCommits+"read 21 a=1; end")
	for _, sources := range [][]audit.Source{
		{wrong, source("few", string(end.Append(few.Append(nil))))},
		{source("few", string(end.Append(few.Append(nil)))), wrong},
	} {
		report, err := audit.Check(sources, record.All)
		require.NoError(t, err)
		require.Zero(t, report.Anomalies, report.Found)
	}
}

// A non-transactional range deletion or flashback can explain any read of a key until the key is written again.
func TestRangeChangeLeavesReadsUndecided(t *testing.T) {
	changed := twoCommits + "change 30; write 40 a=5; commit 40 41; "
	report := check(t, changed+"read 21 a=; read 35 a=1 b=; end")
	require.Empty(t, report.Found)
	require.Equal(t, 3, report.Undecided)
	require.Equal(t, 1, check(t, changed+"read 50 a=2; end").Anomalies)
}
