package audit_test

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// A client that started before the last line of an unclosed record ran concurrently with that record's client, so its
// start does not end the gap, the interval in which unrecorded writes may have happened.
func TestConcurrentClientDoesNotBoundGap(t *testing.T) {
	const killed = "open 5; write 10 a=1; commit 10 11; write 20 a=2; commit 20 21"
	for _, began := range []string{"1", "5", "15", "20"} {
		reader := "open " + began + "; write 30 a=3; commit 30 31; read 40 a=1; end" // the lost part may have written a=1
		want := check(t, killed, reader)
		require.True(t, want.OK())
		require.Equal(t, 1, want.Undecided)
		require.Equal(t, want, check(t, killed+";"+reader), began)
		require.Equal(t, want, check(t, reader+";"+killed), began)
	}
}

// A range change can explain every read except those that precede it in the same source.
func TestReadsBeforeAChangeAreJudged(t *testing.T) {
	const stale, deleter = twoCommits + "read 22 a=1; ", "open 0; change 0; change 30; end"
	for name, c := range map[string]struct {
		records              []string
		anomalies, undecided int
	}{
		"the same client":       {[]string{stale + "change 22; change 30; end"}, 1, 0},
		"the next process":      {[]string{stale + "end;" + deleter}, 1, 0},
		"before any version":    {[]string{twoCommits + "read 5 a=; read 6 a=1; end;" + deleter}, 1, 0},
		"between two processes": {[]string{"open 0; change 0; change 1; end;" + stale + "end;" + deleter}, 1, 0},
		"during the change":     {[]string{"open 1; change 1;" + stale[len("open 1;"):] + "change 30; end"}, 0, 1},
		"after the change":      {[]string{twoCommits + "end;" + deleter + "; open 40; read 22 a=1; end"}, 0, 1},
		"another source":        {[]string{stale + "end", deleter}, 0, 1},
		"an earlier source":     {[]string{deleter, stale + "end"}, 0, 1},
		"joined, concurrent":    {[]string{twoCommits + "read 35 a=; end;" + deleter}, 0, 1},
		"joined, began earlier": {[]string{stale + "end; open 2; change 29; change 30; end"}, 0, 1},
	} {
		r := check(t, c.records...)
		require.Equal(t, c.anomalies, r.Anomalies, name)
		require.Equal(t, c.undecided, r.Undecided, name)
	}
}
