package audit

import (
	"fmt"

	"github.com/tikvx/tikvx/ports"
)

// Kind is the type of an anomaly.
type Kind string

// The kinds of anomalies.
const (
	LostCommit   Kind = "lost commit"
	OldVersion   Kind = "old version"
	LaterVersion Kind = "later version"
	AbortedRead  Kind = "aborted data"
	LostUpdate   Kind = "lost update"
	Flickering   Kind = "commit undone"
	TwoOutcomes  Kind = "two outcomes"
)

// Anomaly is a violation of snapshot isolation.
type Anomaly struct {
	Kind Kind
	// Key is the hash of the key, or 0 if the anomaly concerns no particular key.
	Key  uint64
	Text string
}

// Report is the result of an audit.
type Report struct {
	// Calls is the number of reads, locks and commits in the records.
	Calls int
	// Keys is the number of sampled keys that were read or written.
	Keys int
	// Anomalies is the total number of anomalies. Found describes the first few for each key.
	Anomalies int
	Found     []Anomaly
	// Foreign is the number of keys that were skipped because a client without a record has written them.
	Foreign int
	// Undecided is the number of reads that a missing part of a record may explain.
	Undecided int
	// Skipped is the number of calls that the audit cannot check, such as raw calls.
	Skipped uint64
	// Open lists the sources that end before their client was closed.
	Open []string
	// Unreadable is the number of lines that could not be read, and FirstUnreadable has the first hundred. The truncated
	// last line of a killed process does not count.
	Unreadable      int
	FirstUnreadable []UnreadableLine
	// OtherLines is the number of log lines that are not part of a record.
	OtherLines int
}

// UnreadableLine is a line that could not be parsed. It may hide an anomaly, or explain a reported one.
type UnreadableLine struct {
	Place
	Reason string
}

// OK reports whether every line was readable and no anomaly was found.
func (r *Report) OK() bool { return r.Anomalies == 0 && r.Unreadable == 0 }

// maxUnreadable is the maximum length of Report.FirstUnreadable.
const maxUnreadable = 100

func (r *Report) addUnreadable(l UnreadableLine) {
	if r.Unreadable++; r.Unreadable <= maxUnreadable {
		r.FirstUnreadable = append(r.FirstUnreadable, l)
	}
}

func (r *Report) add(a Anomaly) {
	r.Anomalies++
	r.Found = append(r.Found, a)
}

// formatTS formats a timestamp as its number followed by its physical time.
func formatTS(ts ports.Timestamp) string {
	return fmt.Sprintf("%d (%s)", uint64(ts), ts.Time().UTC().Format("2006-01-02T15:04:05.000Z"))
}
