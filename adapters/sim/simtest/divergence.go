package simtest

import (
	"fmt"
	"time"

	"github.com/tikvx/tikvx/adapters/sim/view"
)

// sentMessage is a client's request or a write to a host's connection.
type sentMessage struct {
	at time.Duration
	// route names the sender and the receiver.
	route, data string
}

// sentLog has the messages of a run that is to be compared with another one. Its methods do nothing if it is nil.
type sentLog struct{ messages []sentMessage }

// addWrite adds a write to a connection.
func (l *sentLog) addWrite(at time.Duration, from, to string, data []byte) {
	if l != nil {
		l.messages = append(l.messages, sentMessage{at, from + " → " + to, string(data)})
	}
}

// addRequest adds an event if it is a client's request.
func (l *sentLog) addRequest(e view.Event) {
	if l == nil || e.Kind != view.Send {
		return
	}
	to, data := "TiKV", e.Text
	if e.PD {
		to, data = "PD", e.Verb
	}
	for _, write := range e.Writes {
		data += " " + write.Key + "=" + write.Value
	}
	l.messages = append(l.messages, sentMessage{e.At, e.Sender() + " → " + to, data})
}

// firstDifference describes the first message in which two runs differ, or returns "".
func (l *sentLog) firstDifference(other *sentLog) string {
	if l == nil || other == nil {
		return ""
	}
	i := commonPrefix(l.messages, other.messages)
	if i == len(l.messages) && i == len(other.messages) {
		return ""
	}
	offset := 0
	if i < len(l.messages) && i < len(other.messages) {
		offset = commonPrefix([]byte(l.messages[i].data), []byte(other.messages[i].data))
	}
	return fmt.Sprintf("\nthe first request or write that differs:\n  first run:  %s\n  second run: %s",
		l.describe(i, offset), other.describe(i, offset))
}

// excerptRadius is the number of bytes that a report shows on each side of a difference.
const excerptRadius = 60

// describe formats the message at index i, with its data around an offset.
func (l *sentLog) describe(i, offset int) string {
	if i == len(l.messages) {
		return "none"
	}
	m := l.messages[i]
	start, end := max(offset-excerptRadius, 0), min(offset+excerptRadius, len(m.data))
	text := printable(m.data[start:end])
	if start > 0 {
		text = "…" + text
	}
	if end < len(m.data) {
		text += "…"
	}
	return fmt.Sprintf("t=%v %s: %s", m.at, m.route, text)
}

// commonPrefix returns the number of leading elements that are equal.
func commonPrefix[T comparable](a, b []T) (n int) {
	for n < min(len(a), len(b)) && a[n] == b[n] {
		n++
	}
	return n
}

// divergence compares two runs that should be identical, and describes their first difference.
func divergence(one, two *Result) (string, bool) {
	var text string
	switch i := commonPrefix(one.choices, two.choices); {
	case i < len(one.choices) && i < len(two.choices):
		a, b := one.choices[i], two.choices[i]
		text = fmt.Sprintf("decision %d differs: %v, then %v; world %016x, then %016x", i, a, b, a.hash, b.hash)
	case len(one.choices) != len(two.choices):
		text = fmt.Sprintf("%d decisions, then %d", len(one.choices), len(two.choices))
	case one.Hash != two.Hash:
		text = fmt.Sprintf("the worlds differ after the last decision: %016x, then %016x", one.Hash, two.Hash)
	default:
		return "", false
	}
	return text + one.sent.firstDifference(two.sent), true
}
