package audit

import (
	"fmt"

	"github.com/tikvx/tikvx/ports"
)

// Kind names what is wrong.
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

// Anomaly is something that snapshot isolation does not allow.
type Anomaly struct {
	Kind Kind
	// Key is the hash of the key, 0 if there is none.
	Key  uint64
	Text string
}

// Report is the result of an audit.
type Report struct {
	// Calls is the number of reads, locks and commits in the records.
	Calls int
	// Keys is the number of keys of the share that were read or written.
	Keys int
	// Anomalies is how many there are, Found the first of each key.
	Anomalies int
	Found     []Anomaly
	// Foreign is the number of keys that were left out, since a client without a record has written them.
	Foreign int
	// Undecided is the number of reads that a missing part of a record may explain.
	Undecided int
	// Skipped is the number of calls that no rule covers.
	Skipped uint64
	// Open are the sources that end before their client was closed.
	Open []string
	// Unreadable is the number of lines that could not be read, and FirstUnreadable has the first hundred. The last
	// line of a process that was killed does not count.
	Unreadable      int
	FirstUnreadable []UnreadableLine
	// OtherLines is the number of lines of logs that are not part of a record.
	OtherLines int
}

// UnreadableLine is a line that may hide an anomaly, or explain one that is reported.
type UnreadableLine struct {
	Place
	Reason string
}

// OK reports that every line was read, and that none shows an anomaly.
func (r *Report) OK() bool { return r.Anomalies == 0 && r.Unreadable == 0 }

// maxUnreadable bounds FirstUnreadable.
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

// moment writes a timestamp with its time.
func moment(ts ports.Timestamp) string {
	return fmt.Sprintf("%d (%s)", uint64(ts), ts.Time().UTC().Format("2006-01-02T15:04:05.000Z"))
}
